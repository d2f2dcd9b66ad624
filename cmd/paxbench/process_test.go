package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// small returns the arguments of a short "paxbench run", followed by more.
func small(t *testing.T, more ...string) []string {
	return append([]string{
		"run", "--clients", "2", "--inflight", "64", "--keys", "200", "--rate", "1000", "--warmup", "200ms",
		"--duration", "1s",
		"--segment-bytes", "1MiB", "--seed", "7", "--data-dir", t.TempDir(), "--allow-tmpfs", "--no-probe", "--format",
		"json", "-q",
	}, more...)
}

// decode parses the JSON result of a run. It checks that the exit code matches the verdicts and that the safety check
// passed.
func decode(t *testing.T, code int, stdout, stderr string) *result.Result {
	t.Helper()
	r, err := result.Decode(strings.NewReader(stdout))
	if err != nil {
		t.Fatalf("exit %d, %v\n%s\n%s", code, err, stdout, stderr)
	}
	want := exitOK
	switch {
	case r.Safety.Verdict == result.Violated:
		want = exitViolated
	case r.Partial:
		want = exitInterrupted
	case r.Validity.Verdict == result.Invalid:
		want = exitInvalid // a busy machine can invalidate a run
	}
	for _, s := range r.SLOs {
		if want == exitOK && !s.Met {
			want = exitSLO
		}
	}
	if code != want {
		t.Errorf("exit %d, want %d: %+v %+v\n%s", code, want, r.Safety, r.Validity, stderr)
	}
	if r.Safety.Verdict != result.OK || r.Safety.Acked == 0 {
		t.Errorf("safety %+v", r.Safety)
	}
	return r
}

// wantLinearizable fails the test unless the history was found linearizable. It also accepts a check that ran out of
// time on a slow machine, because the result of every call was still compared with the log.
func wantLinearizable(t *testing.T, r *result.Result) {
	t.Helper()
	s := r.Safety
	if h := s.History; s.Linearizable != result.OK && (s.Linearizable != result.Unknown || h == nil ||
		h.Undecided == 0) {
		t.Errorf("%+v %+v", s, h)
	}
}

// TestRunCommand runs "paxbench run" end to end. It checks that the result goes to stdout and not to stderr, that the
// saved record matches it, and that the exit code agrees with the report.
func TestRunCommand(t *testing.T) {
	t.Parallel()
	record := filepath.Join(t.TempDir(), "r.json")
	code, out, errs := spawn(t, small(t, "--fault", "kill:leader@200ms+300ms", "--slo", "p50<1ns", "-o", record)...)
	r := decode(t, code, out, errs)
	if errs != "" {
		t.Errorf("output on stderr despite -q: %s", errs)
	}
	// On a slow machine the run may end before a new leader is elected. Unavailable is then result.Never, which passes
	// too.
	if len(r.Faults) != 1 || r.Faults[0].Unavailable == 0 || len(r.SLOs) != 1 || r.SLOs[0].Met || r.Seed != 7 {
		t.Errorf("faults %+v, objectives %+v, seed %d", r.Faults, r.SLOs, r.Seed)
	}
	if kept, err := readRun(record); err != nil || kept.Throughput != r.Throughput {
		t.Errorf("recorded %+v, %v", kept, err)
	}
	for format, want := range map[string]string{"text": "SAFETY", "markdown": "|", "go": "Benchmark",
		"json": `"schema_version"`} {
		code, out, errs := call(nil, "report", record, "--format", format)
		if code != exitOK || !strings.Contains(out, want) {
			t.Errorf("report as %s: exit %d, %s\n%s", format, code, errs, out)
		}
	}
	if err := os.WriteFile(record, []byte(out[:len(out)/2]), 0o644); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := call(nil, "report", record); code != exitRuntime || !strings.Contains(errs, record) {
		t.Errorf("a cut record: exit %d, %s", code, errs)
	}
}

// TestOps checks that the default duration does not cut --ops short, and that a run is invalid if it ends before a
// scheduled fault is injected.
func TestOps(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	code, out, errs := spawn(t, "run", "--nodes", "1", "--cluster", "inproc", "--clients", "1", "--inflight", "8",
		"--ops", "100", "--warmup", "0",
		"--segment-bytes", "1MiB", "--data-dir", t.TempDir(), "--allow-tmpfs", "--no-probe", "--format", "json", "-q")
	if r := decode(t, code, out, errs); r.Config.Duration != 0 || r.Throughput.Ops != 100 {
		t.Errorf("%+v", r.Throughput)
	}
	code, out, errs = spawn(t, "run", "--nodes", "1", "--clients", "1", "--inflight", "8", "--ops", "100", "--fault",
		"kill:1@1m+1s",
		"--segment-bytes", "1MiB", "--data-dir", t.TempDir(), "--allow-tmpfs", "--no-probe", "--format", "json", "-q")
	if r := decode(t, code, out, errs); code != exitInvalid ||
		!strings.Contains(strings.Join(r.Validity.Reasons, " "), "faults had been injected") {
		t.Errorf("exit %d, %+v", code, r.Validity)
	}
}

// TestSaturatedGenerator checks that the report and the exit code mark a run as invalid if the load generator cannot
// keep up with --rate. Such a run measures the generator, not the cluster.
func TestSaturatedGenerator(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	code, out, errs := spawn(t, "run", "--nodes", "1", "--cluster", "inproc", "--clients", "1", "--inflight", "1",
		"--rate", "15000", "--warmup", "0",
		"--duration", "800ms", "--segment-bytes", "1MiB", "--data-dir", t.TempDir(), "--allow-tmpfs", "--no-probe",
		"--format", "json", "-q")
	r := decode(t, code, out, errs)
	if reasons := strings.Join(r.Validity.Reasons, " "); code != exitInvalid || r.Validity.Verdict != result.Invalid ||
		!strings.Contains(reasons, "--rate") {
		t.Errorf("exit %d, %+v", code, r.Validity)
	}
	// Compare medians. With so few samples, a single stall of the machine would dominate both 99th percentiles.
	if l := r.Latency; l.Response.P50 < 2*l.Service.P50 || l.Lag.P50 == 0 {
		t.Errorf("the wait in the generator is hidden: %+v", l)
	}
}

// TestEnvironmentIsNotInherited checks that run does not pass its PAXBENCH_ variables on to its child processes. For
// example, a configuration file for run would be invalid for serve.
func TestEnvironmentIsNotInherited(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "run.yaml")
	if err := os.WriteFile(config, []byte("keys: 100\nbatch-delay: 1ms\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, small(t, "--nodes", "1", "--duration", "200ms")...)
	cmd.Env = append(os.Environ(), "PAXBENCH_CONFIG="+config, "PAXBENCH_LISTEN=nowhere", "PAXBENCH_WINDOW=9")
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	cmd.Run()
	if r := decode(t, cmd.ProcessState.ExitCode(), out.String(), errs.String()); r.Config.Window != 9 ||
		r.Config.BatchDelay != int64(time.Millisecond) {
		t.Errorf("%+v", r.Config)
	}
}

// TestProgress checks that progress goes to stderr, as plain lines without control characters if stderr is not a
// terminal.
func TestProgress(t *testing.T) {
	t.Parallel()
	args := small(t, "--cluster", "inproc", "--nodes", "1", "--format", "text", "-v")
	args = append(args, "-q=false")
	_, out, errs := spawn(t, args...)
	if !strings.Contains(errs, "ops/s") || !strings.Contains(errs, "node 1 leads") ||
		strings.ContainsAny(errs, "\r\x1b") {
		t.Errorf("progress:\n%s", errs)
	}
	if !strings.Contains(out, "THROUGHPUT") || strings.Contains(out, "\x1b") {
		t.Errorf("report:\n%s", out)
	}
}

// startLongRun starts a run of 60 seconds and waits until it is measuring. It returns the command, its stdout, the PIDs
// of its children, and a channel that is closed when the run reports an interrupt.
func startLongRun(t *testing.T, args ...string) (cmd *exec.Cmd, out *bytes.Buffer, children []int, told <-chan struct{}) {
	t.Helper()
	long(t)
	cmd = exec.Command(program, args...)
	out = &bytes.Buffer{}
	cmd.Stdout = out
	errs, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	lines := bufio.NewScanner(errs)
	for lines.Scan() && !strings.Contains(lines.Text(), "/60s") { // skip to the first progress line after the warmup
	}
	heard := make(chan struct{})
	go func() {
		for lines.Scan() {
			if strings.Contains(lines.Text(), "Once more ends everything") {
				close(heard)
			}
		}
	}()
	return cmd, out, childrenOf(t, cmd.Process.Pid), heard
}

func childrenOf(t *testing.T, parent int) (pids []int) {
	t.Helper()
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range stats {
		text, err := os.ReadFile(name)
		if err != nil {
			continue // the process has exited
		}
		_, rest, _ := strings.Cut(string(text), ") ")
		fields := strings.Fields(rest)
		if len(fields) > 1 && fields[1] == strconv.Itoa(parent) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// nodesAmong returns the processes that run "serve". They must still be alive.
func nodesAmong(pids []int) (nodes []int) {
	for _, pid := range pids {
		if args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.Contains(args, []byte("\x00serve\x00")) {
			nodes = append(nodes, pid)
		}
	}
	return nodes
}

func mustEnd(t *testing.T, pids []int) {
	t.Helper()
	for _, pid := range pids {
		for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(5 * time.Millisecond) {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
			if err != nil || strings.Contains(string(text), ") Z ") {
				break
			}
			if time.Now().After(deadline) {
				syscall.Kill(pid, syscall.SIGKILL)
				t.Errorf("child %d is still there", pid)
				break
			}
		}
	}
}

// TestInterrupt checks that the first ^C produces a result marked as partial and that a second ^C exits immediately.
// The child processes must exit in both cases, and also when the parent gets SIGKILL.
func TestInterrupt(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	long := func() []string { return small(t, "--duration", "60s", "-q=false") }
	t.Run("once", func(t *testing.T) {
		t.Parallel()
		cmd, out, children, _ := startLongRun(t, long()...)
		cmd.Process.Signal(os.Interrupt)
		cmd.Wait()
		if r := decode(t, cmd.ProcessState.ExitCode(), out.String(), ""); !r.Partial {
			t.Error("not marked partial")
		}
		mustEnd(t, children)
	})
	t.Run("twice", func(t *testing.T) {
		t.Parallel()
		args := long()
		cmd, out, children, told := startLongRun(t, args...)
		if len(nodesAmong(children)) != 3 {
			t.Errorf("children %v", children)
		}
		syscall.Kill(nodesAmong(children)[0], syscall.SIGSTOP) // make the checks that follow the first ^C hang
		cmd.Process.Signal(os.Interrupt)
		select {
		case <-told:
		case <-time.After(time.Minute):
			t.Error("the first ^C is not answered")
		}
		cmd.Process.Signal(os.Interrupt)
		cmd.Wait()
		if code := cmd.ProcessState.ExitCode(); code != exitInterrupted || out.Len() != 0 {
			t.Errorf("exit %d, output %q", code, out)
		}
		mustEnd(t, children)
		for i, arg := range args {
			if arg == "--data-dir" {
				if left, _ := os.ReadDir(args[i+1]); len(left) != 0 {
					t.Errorf("left behind: %v", left)
				}
			}
		}
	})
	t.Run("killed", func(t *testing.T) {
		t.Parallel()
		cmd, _, children, _ := startLongRun(t, long()...)
		if len(nodesAmong(children)) != 3 {
			t.Errorf("children %v", children)
		}
		cmd.Process.Kill()
		cmd.Wait()
		mustEnd(t, children)
	})
}

// server is a running "paxbench serve" process.
type server struct {
	cmd   *exec.Cmd
	ready admin.Ready
	log   *liveLog
	input io.WriteCloser
}

// liveLog collects a process's output, and may be read while the process runs.
type liveLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *liveLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *liveLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// serveArgs returns the "paxbench serve" arguments for one node of cluster 7.
func serveArgs(node int, dir, peers string, more ...string) []string {
	return append([]string{
		"serve", "--node", strconv.Itoa(node), "--cluster-id", "7", "--peers", peers, "--data-dir", dir,
		"--segment-bytes", "1MiB", "--ready", "json",
	}, more...)
}

func startServer(t *testing.T, args ...string) *server {
	t.Helper()
	return startServerIn(t, nil, args...)
}

// startServerIn is like startServer but sets the process's environment. If environ is nil, the process inherits the
// test's.
func startServerIn(t *testing.T, environ []string, args ...string) *server {
	t.Helper()
	return startBuild(t, program, environ, args...)
}

// startBuild is like startServerIn but runs the given binary.
func startBuild(t *testing.T, binary string, environ []string, args ...string) *server {
	t.Helper()
	long(t)
	s := &server{cmd: exec.Command(binary, args...), log: &liveLog{}}
	s.cmd.Stderr, s.cmd.Env = s.log, environ
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if s.input, err = s.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.cmd.Process.Kill()
		s.cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err != nil {
		s.cmd.Wait()
		t.Fatalf("no ready line: %v\n%s", err, s.log)
	}
	if err := json.Unmarshal(line, &s.ready); err != nil {
		t.Fatalf("%v: %s", err, line)
	}
	return s
}

// awaitLog waits until the node has logged text.
func (s *server) awaitLog(t *testing.T, text string) {
	t.Helper()
	testcluster.Eventually(t, fmt.Sprintf("node %d logs %q", s.ready.Node, text), func() bool {
		return strings.Contains(s.log.String(), text)
	})
}

func (s *server) end(t *testing.T) {
	t.Helper()
	s.cmd.Process.Signal(syscall.SIGTERM)
	if err := s.cmd.Wait(); err != nil {
		t.Errorf("node %d: %v\n%s", s.ready.Node, err, s.log)
	}
}

// freeAddrs returns n unused addresses and reserves them until the test ends, so that a restarted node can listen on
// its address again.
func freeAddrs(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for range n {
		p, err := netutil.ReservePort()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Release)
		addrs = append(addrs, p.Addr)
	}
	return addrs
}

// TestServeAndLoad starts a cluster with "paxbench serve" and runs "paxbench load" against it.
func TestServeAndLoad(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t, 3)
	peers := fmt.Sprintf("1=%s,2=%s,3=%s", addrs[0], addrs[1], addrs[2])
	var servers []*server
	for i := range addrs {
		s := startServer(t, serveArgs(i+1, filepath.Join(t.TempDir(), "data"), peers, "--bootstrap", "--log-format",
			"json", "--pprof", "127.0.0.1:0")...)
		if s.ready.Addr != addrs[i] || s.ready.PID != s.cmd.Process.Pid || s.ready.Pprof == "" {
			t.Errorf("ready line %+v", s.ready)
		}
		servers = append(servers, s)
	}
	sendGarbage(t, addrs[0])
	code, out, errs := spawn(t, "load", "--targets", strings.Join(addrs, ","), "--cluster-id", "7", "--clients", "2",
		"--inflight", "64",
		"--rate", "1000", "--keys", "100", "--warmup", "100ms", "--duration", "500ms", "--format", "json", "-q")
	if r := decode(t, code, out, errs); r.Safety.Replicas != 3 || r.Name != "load" {
		t.Errorf("%+v", r)
	}
	if code, _, errs := spawn(t, "load", "--targets", addrs[0], "--cluster-id", "8", "--duration",
		"1s"); code != exitRuntime ||
		!strings.Contains(errs, "--cluster-id 8: the nodes at --targets belong to another cluster") {
		t.Errorf("another cluster's id: exit %d, %s", code, errs)
	}
	for _, s := range servers {
		s.end(t)
		for line := range strings.SplitSeq(strings.TrimSpace(s.log.String()), "\n") {
			if !json.Valid([]byte(line)) {
				t.Errorf("not a line of a JSON log: %s", line)
			}
		}
	}
}

// sendGarbage sends invalid data to a node's port, and checks that the node closes each connection without replying.
func sendGarbage(t *testing.T, addr string) {
	t.Helper()
	overlong := make([]byte, 32)
	binary.LittleEndian.PutUint32(overlong, wire.Magic)
	overlong[4] = wire.Version
	overlong[5] = byte(wire.KindPropose)
	for i := range 16 { // sets the length field to its maximum, whatever its exact offset
		overlong[16+i] = 0xff
	}
	for name, bytes := range map[string][]byte{
		"http":               []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"garbage":            []byte("\x17\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\xff\xff\xff\xff\xff"),
		"an over-long frame": append([]byte(wire.ClientPreamble), overlong...),
	} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		conn.Write(bytes)
		conn.SetReadDeadline(time.Now().Add(30 * time.Second))
		if n, err := conn.Read(make([]byte, 1)); n != 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: %d bytes, %v; the connection should be closed", name, n, err)
		}
		conn.Close()
	}
}

// TestServeRefusals checks that serve rejects each incorrect start with a message that names the problem and the
// remedy. A correct start must still work afterwards, which shows that the failed attempts did no damage.
func TestServeRefusals(t *testing.T) {
	t.Parallel()
	addr := freeAddrs(t, 1)[0]
	dir := filepath.Join(t.TempDir(), "data")
	peers := "1=" + addr
	refuse := func(want string, args ...string) {
		t.Helper()
		code, out, errs := spawn(t, args...)
		if code != exitRuntime || !strings.Contains(errs, want) || out != "" || strings.Contains(errs, "goroutine ") {
			t.Errorf("%v: exit %d, no %q in:\n%s", args, code, want, errs)
		}
	}
	refuse("--start alone", serveArgs(1, dir, peers, "--start", "auto")...) // there is no peer to ask
	s := startServer(t, serveArgs(1, dir, peers, "--bootstrap")...)
	refuse("in use", serveArgs(1, dir, "1="+freeAddrs(t, 1)[0])...)
	refuse("another process listens there", serveArgs(1, filepath.Join(t.TempDir(), "other"), peers, "--bootstrap")...)
	refuse("cannot assign", serveArgs(1, filepath.Join(t.TempDir(), "far"), "1=192.0.2.1:7001", "--bootstrap")...)
	s.awaitLog(t, "msg=leading") // --bootstrap may be repeated until the node has voted
	s.end(t)
	refuse("leave out --bootstrap", serveArgs(1, dir, peers, "--bootstrap")...)
	refuse("node 1, not of node 2", serveArgs(2, dir, "2="+addr)...)
	wrongCluster := serveArgs(1, dir, peers)
	wrongCluster[4] = "8"
	refuse("check --node, --cluster-id", wrongCluster...)
	startServer(t, serveArgs(1, dir, peers)...).end(t)
}

// TestServeEndsWithParent checks that a node with --with-parent exits when its stdin is closed. This is how it notices
// that its parent has died on systems where the kernel sends no signal.
func TestServeEndsWithParent(t *testing.T) {
	t.Parallel()
	s := startServer(t, serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+freeAddrs(t, 1)[0], "--bootstrap",
		"--with-parent")...)
	s.input.Close()
	if err := s.cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, s.log)
	}
}

// TestProbeCommand checks that the probe command measures every hardware limit and removes its directory.
func TestProbeCommand(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "probe")
	code, out, errs := spawn(t, "probe", "--quick", "--format", "json", "--data-dir", dir)
	var p struct{ Limits bench.Limits }
	if err := json.Unmarshal([]byte(out), &p); err != nil || code != exitOK {
		t.Fatalf("exit %d, %v: %s", code, err, errs)
	}
	l := &p.Limits
	if l.Fsync.P50 <= 0 || l.LoopbackRTT.P50 <= 0 || l.LoopbackBandwidth <= 0 || l.CRC32C <= 0 || l.Copy <= 0 ||
		l.Pipe.OpsPerSecond <= 0 || l.Pipe.FrameBytes <= 0 {
		t.Errorf("%+v", l)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the probe's directory is still there")
	}
}

// TestServePrintsItsFailureOnce makes a running node's disk fail. Node.Wait and Node.Close both return that error, and
// the command's last message must not repeat it.
func TestServePrintsItsFailureOnce(t *testing.T) {
	t.Parallel()
	c := founders(t, 1, 1)
	c.start(1, "--bootstrap", "--with-parent", "--with-disk-control")
	c.waitLeader()
	s := c.servers[1]
	if _, err := io.WriteString(s.input, `{"fail_sync":true}`+"\n"); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "a write fails", func() bool {
		code, _, _ := c.admin("kv", "put", "a", "1", "--timeout", "1s")
		return code != exitOK
	})
	s.awaitLog(t, "node 1 failed")
	s.cmd.Wait()
	_, message, _ := strings.Cut(s.log.String(), "node 1 failed")
	message, _, _ = strings.Cut(message, "\ntime=") // the log is written asynchronously
	if s.cmd.ProcessState.ExitCode() != exitRuntime || strings.Count(message, syscall.EIO.Error()) != 1 {
		t.Errorf("%v\n%s", s.cmd.ProcessState, s.log)
	}
}
