package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// delivered is one line of the JSON output of "paxbench subscribe".
type delivered struct {
	Slot    wire.Slot
	Session wire.SessionID
	Seq     wire.Seq
	Command []byte
}

// listener is a running "paxbench subscribe" process.
type listener struct {
	t    *testing.T
	cmd  *exec.Cmd
	out  io.Closer
	pipe *bufio.Reader
	errs bytes.Buffer
	got  []delivered
}

// listen starts a process that subscribes to the node at addr, beginning at slot from.
func listen(t *testing.T, addr string, from wire.Slot) *listener {
	t.Helper()
	l := &listener{t: t, cmd: exec.Command(program, "subscribe", "--targets", addr, "--cluster-id", "7", "--from",
		strconv.Itoa(int(from)), "--format", "json")}
	out, err := l.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	l.out, l.pipe, l.cmd.Stderr = out, bufio.NewReaderSize(out, 16), &l.errs
	if err := l.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		l.cmd.Process.Kill()
		l.cmd.Wait()
	})
	return l
}

// next reads one message into l.got. It returns false if the subscriber has exited.
func (l *listener) next() bool {
	l.t.Helper()
	line, err := l.pipe.ReadBytes('\n')
	if err == io.EOF {
		return false
	}
	var d delivered
	if err == nil {
		err = json.Unmarshal(line, &d)
	}
	if err != nil {
		l.t.Fatalf("%v in %q\n%s", err, line, l.errs.String())
	}
	l.got = append(l.got, d)
	return true
}

// until reads messages until one contains the given command text.
func (l *listener) until(command string) {
	l.t.Helper()
	over := time.AfterFunc(60*time.Second, func() { l.cmd.Process.Kill() })
	defer over.Stop()
	for l.next() {
		if strings.Contains(string(l.got[len(l.got)-1].Command), command) {
			return
		}
	}
	l.t.Fatalf("%q was not delivered; %d messages were\n%s", command, len(l.got), l.errs.String())
}

// TestBroadcastToProcesses checks that subscribers of different nodes receive the same messages in the same order,
// across a leader crash and a restart. A subscriber that stops reading for a while, or that resumes after its node
// restarts, must receive every message exactly once.
func TestBroadcastToProcesses(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	addrs := freeAddrs(t, 3)
	peers := fmt.Sprintf("1=%s,2=%s,3=%s", addrs[0], addrs[1], addrs[2])
	dirs, servers := make([]string, 3), make([]*server, 3)
	for i := range addrs {
		dirs[i] = filepath.Join(t.TempDir(), "data")
		servers[i] = startServer(t, serveArgs(i+1, dirs[i], peers, "--bootstrap")...)
	}
	load := func(ops, size, seed int) {
		t.Helper()
		code, out, errs := spawn(t, "load", "--targets", strings.Join(addrs, ","), "--cluster-id", "7", "--clients",
			"3", "--inflight", "32", "--keys", "50",
			"--value-size", strconv.Itoa(size), "--warmup", "0", "--ops", strconv.Itoa(ops), "--seed",
			strconv.Itoa(seed), "--format", "json", "-q")
		decode(t, code, out, errs)
	}
	all := make([]*listener, 3)
	for i, addr := range addrs {
		all[i] = listen(t, addr, 1)
	}
	// The test does not read from the third subscriber for a while. This load writes about 4 MiB, but the subscriber's
	// pipe holds 64 KiB and the node sends at most 1 MiB at a time, so the rest must later come from the log.
	load(4000, 1024, 1)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	put := func(key string) {
		t.Helper()
		c, err := client.Dial(ctx, client.Config{Addrs: addrs, Cluster: 7})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Do(ctx, kv.AppendPut(nil, []byte(key), nil)); err != nil {
			t.Fatal(err)
		}
	}
	put("first-part")
	for _, l := range all[:2] {
		l.until("first-part")
	}

	id, err := admin.Nodes{Cluster: 7, Addrs: addrs}.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	leader := int(id) - 1
	servers[leader].cmd.Process.Kill()
	servers[leader].cmd.Wait()
	// The dead leader's subscriber must exit with an error. It is resumed below, once the node is back.
	gone := all[leader]
	for gone.next() {
	}
	if err := gone.cmd.Wait(); err == nil || gone.errs.Len() == 0 {
		t.Errorf("the subscriber of a dead node ended with %v, %q", err, gone.errs.String())
	}
	put("second-part")
	servers[leader] = startServer(t, serveArgs(leader+1, dirs[leader], peers)...)
	// The subscriber may have received only part of its last slot, so drop that slot and request it again.
	last := gone.got[len(gone.got)-1].Slot
	for len(gone.got) > 0 && gone.got[len(gone.got)-1].Slot == last {
		gone.got = gone.got[:len(gone.got)-1]
	}
	again := listen(t, addrs[leader], last)
	again.got = gone.got
	all[leader] = again
	load(500, 64, 2)
	put("third-part")
	for _, l := range all {
		l.until("third-part")
	}
	// Like any Unix filter, a subscriber must exit silently with SIGPIPE when its stdout is closed.
	headed := listen(t, addrs[0], 1)
	headed.next()
	headed.out.Close()
	if err := headed.cmd.Wait(); headed.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE ||
		headed.errs.Len() > 0 {
		t.Errorf("a subscriber without a reader: %v, %s", err, headed.errs.String())
	}

	if len(all[0].got) < 4500 {
		t.Fatalf("%d messages were delivered", len(all[0].got))
	}
	seen := map[[2]uint64]bool{}
	for k, d := range all[0].got {
		if id := [2]uint64{uint64(d.Session), uint64(d.Seq)}; seen[id] {
			t.Fatalf("message %d of session %d was delivered twice", d.Seq, d.Session)
		} else {
			seen[id] = true
		}
		if k > 0 && d.Slot < all[0].got[k-1].Slot {
			t.Fatalf("slot %d was delivered after slot %d", d.Slot, all[0].got[k-1].Slot)
		}
	}
	for i, l := range all[1:] {
		if len(l.got) != len(all[0].got) {
			t.Fatalf("node %d delivered %d messages, node 1 %d", i+2, len(l.got), len(all[0].got))
		}
		for k, d := range l.got {
			if e := all[0].got[k]; d.Slot != e.Slot || d.Session != e.Session || d.Seq != e.Seq ||
				!bytes.Equal(d.Command, e.Command) {
				t.Fatalf("message %d is %d/%d in slot %d at node %d, and %d/%d in slot %d at node 1", k, d.Session,
					d.Seq, d.Slot, i+2, e.Session, e.Seq, e.Slot)
			}
		}
	}
}

// TestSubscribeToTrimmedLog checks subscribe on a log whose first slots have been trimmed. Without --from it must start
// at the oldest remaining slot. With --from set to a trimmed slot it must fail instead of silently skipping messages.
func TestSubscribeToTrimmedLog(t *testing.T) {
	t.Parallel()
	addr := freeAddrs(t, 1)[0]
	startServer(t, serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+addr, "--bootstrap", "--snapshot-bytes",
		"1MiB", "--retain-bytes", "1B")...)
	subscribe := func(args ...string) (int, string, string) {
		return spawn(t, append([]string{"subscribe", "--targets", addr, "--cluster-id", "7", "--limit", "1"}, args...)...)
	}
	trimmed := ""
	for range 20 { // write until a snapshot has trimmed the log
		code, out, errs := spawn(t, "load", "--targets", addr, "--cluster-id", "7", "--clients", "1", "--inflight",
			"32", "--keys", "50",
			"--value-size", "1024", "--warmup", "0s", "--ops", "3000", "--format", "json", "-q")
		decode(t, code, out, errs)
		if code, _, trimmed = subscribe("--from", "1"); code != exitOK {
			break
		}
	}
	if !strings.Contains(trimmed, "no longer has slot 1,") || !strings.Contains(trimmed, "--from") {
		t.Fatalf("from slot 1: %q", trimmed)
	}
	if code, out, errs := subscribe(); code != exitOK || strings.Count(out, "\n") != 1 ||
		!strings.Contains(errs, "starting at that slot") {
		t.Errorf("without --from: exit %d, %q, %s", code, out, errs)
	}
}

// TestSubscribeRefusals checks that subscribe fails, instead of waiting forever, if a node accepts the connection but
// never replies, as a paused node does. For this case, a wrong cluster ID and a wrong group, the error must name the
// flag.
func TestSubscribeRefusals(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	addr := freeAddrs(t, 1)[0]
	node := startServer(t, serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+addr, "--bootstrap")...).ready.Addr
	const id = "7"
	for want, args := range map[string][]string{
		"--targets " + silent.Addr().String(): {"--targets", silent.Addr().String(), "--cluster-id", id},
		"--cluster-id 9: ":                    {"--targets", node, "--cluster-id", "9"},
		"--group 3: ":                         {"--targets", node, "--cluster-id", id, "--group", "3"},
	} {
		if code, _, errs := call(nil, append([]string{"subscribe", "--limit", "1"}, args...)...); code != exitRuntime ||
			!strings.Contains(errs, want) {
			t.Errorf("exit %d, %q is not in: %s", code, want, errs)
		}
	}
	// Only a node that answers can refuse the group, so this shows that subscribe goes on to the second target.
	_, _, errs := call(nil, "subscribe", "--targets", freeAddrs(t, 1)[0]+","+node, "--cluster-id", id, "--group", "3")
	if !strings.Contains(errs, "--group 3: ") {
		t.Errorf("the second target was not asked: %s", errs)
	}
}

// TestSubscribeToPausedNode checks that a subscriber reports when its node stops responding and when it responds again.
// Otherwise a paused node would look like an idle log.
func TestSubscribeToPausedNode(t *testing.T) {
	t.Parallel()
	addr := freeAddrs(t, 1)[0]
	node := startServer(t, serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+addr, "--bootstrap")...)
	c, err := client.Dial(t.Context(), client.Config{Addrs: []string{addr}, Cluster: 7})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Do(t.Context(), kv.AppendPut(nil, []byte("key"), nil)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "subscribe", "--targets", addr, "--cluster-id", "7")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	errs, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if !bufio.NewScanner(out).Scan() {
		t.Fatal("nothing was delivered")
	}
	said := bufio.NewScanner(errs)
	for _, c := range []struct {
		signal syscall.Signal
		want   string
	}{{syscall.SIGSTOP, "has stopped answering"}, {syscall.SIGCONT, "answers again"}} {
		if err := node.cmd.Process.Signal(c.signal); err != nil {
			t.Fatal(err)
		}
		if !said.Scan() || !strings.Contains(said.Text(), c.want) {
			t.Errorf("after %v: %q", c.signal, said.Text())
		}
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if cmd.Wait(); cmd.ProcessState.ExitCode() != exitInterrupted {
		t.Errorf("%v", cmd.ProcessState)
	}
}
