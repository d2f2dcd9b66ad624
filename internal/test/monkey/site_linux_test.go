package monkey

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// patient is the timeout for everything that must eventually happen. It is long so that the test passes on a busy
// machine.
var patient = 45 * time.Second

// builds holds the paths of paxbench binaries.
type builds struct {
	tested  string
	release string
}

// A site is the environment in which the simulated operator works: a directory, the processes that run in it, and what
// the operator knows about them.
type site struct {
	builds
	t    *testing.T
	dir  string
	port net.Listener // reserves a port number, which every node uses with its own loopback IP
	ips  int
	rand *rand.Rand // seeded again for each step

	groups   int
	tls      bool
	stores   []string // the values of --store from which each new node gets one; empty for a released build
	nodes    []*node  // everything that the operator may start, members or not
	lastID   int
	mistakes []*mistake // the operator's mistakes that have not been undone yet
	isNew    bool       // the operator has started empty nodes, and has yet to see their cluster
	damaged  bool       // a member has lost data since the cluster was last healthy
	pending  []string   // a members command that has not yet succeeded
	refusal  string     // what the pending command last printed
	ledger   *ledger
	saved    *backup
	writers  []*writer

	mu       sync.Mutex // guards the fields below
	commands []string
	failure  *failure
	started  []*process
}

// A failure is a violation of one of the properties in the package comment.
type failure struct {
	property int
	what     string
}

// errFailed is the panic value that ends a sequence after a failure.
var errFailed = errors.New("the sequence failed")

func newSite(t *testing.T, b builds) *site {
	s := &site{builds: b, t: t, dir: t.TempDir(), groups: 1, ledger: &ledger{}}
	var err error
	s.port, err = net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	return s
}

func (s *site) close() {
	for _, w := range s.writers {
		w.stop()
	}
	for _, p := range s.started {
		p.end(syscall.SIGKILL)
	}
	s.port.Close()
	os.RemoveAll(s.dir)
}

// must ends the test if the test's own setup fails, as opposed to paxbench.
func (s *site) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatal(err)
	}
}

// report records a failure, unless there already is one. Any goroutine may call it.
func (s *site) report(property int, format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == nil {
		s.failure = &failure{property, fmt.Sprintf(format, args...)}
	}
}

// stopIfFailed ends the sequence if a failure has been reported.
func (s *site) stopIfFailed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		panic(errFailed)
	}
}

func (s *site) fail(property int, format string, args ...any) {
	s.report(property, format, args...)
	s.stopIfFailed()
}

// note adds a line to the transcript that is printed if the sequence fails. It skips a line that repeats the previous
// one.
func (s *site) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if line := fmt.Sprintf(format, args...); len(s.commands) == 0 || line != s.commands[len(s.commands)-1] {
		s.commands = append(s.commands, line)
	}
}

func (s *site) newAddr() string {
	s.ips++
	return fmt.Sprintf("127.0.1.%d:%d", s.ips, s.port.Addr().(*net.TCPAddr).Port)
}

func (s *site) chance(oneIn int) bool { return s.rand.IntN(oneIn) == 0 }

func oneOf[T any](s *site, choices ...T) T { return choices[s.rand.IntN(len(choices))] }

// shell runs a shell command in the site's directory.
func (s *site) shell(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	s.note("%s", line)
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir = s.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v: %s", line, err, out)
	}
}

// A process is one run of a paxbench command.
type process struct {
	cmd            *exec.Cmd
	stdout, stderr output
	done           chan struct{}
	signalled      bool // the test has sent the process a signal to stop it
}

// output collects what a process prints.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

var crash = regexp.MustCompile(`(?ms)^(panic|fatal error): .{0,1000}`)

// falseAlarm matches what a node logs when it finds another state. All builds compute the same one.
var falseAlarm = regexp.MustCompile(`.*(differ from this node's|computes another state).*`)

func (s *site) spawn(binary string, args ...string) *process {
	p := &process{cmd: exec.Command(binary, args...), done: make(chan struct{})}
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = s.dir, &p.stdout, &p.stderr
	p.cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // dozens of processes share the machine
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.must(p.cmd.Start())
	s.mu.Lock()
	s.started = append(s.started, p)
	s.mu.Unlock()
	go func() {
		defer close(p.done)
		_ = p.cmd.Wait()
		if trace := crash.FindString(p.stderr.String()); trace != "" {
			s.report(4, "paxbench %s crashed:\n%s", strings.Join(args, " "), trace)
		}
		if line := falseAlarm.FindString(p.stderr.String()); line != "" {
			s.report(4, "paxbench %s raised a false alarm:\n%s", strings.Join(args, " "), line)
		}
	}()
	return p
}

func (p *process) running() bool { return p != nil && !p.exitsWithin(0) }

func (p *process) exitsWithin(d time.Duration) bool {
	select {
	case <-p.done:
		return true
	default:
	}
	select {
	case <-p.done:
		return true
	case <-time.After(d):
		return false
	}
}

// end sends a signal and waits for the process to exit. If it does not exit in time, end kills it and returns false.
func (p *process) end(signal syscall.Signal) bool {
	if !p.running() {
		return true
	}
	p.signalled = true
	_ = p.cmd.Process.Signal(signal)
	return p.exitsWithin(patient) || !p.end(syscall.SIGKILL)
}

// code returns the exit code of a process that has exited, or -1 if it was killed.
func (p *process) code() int { return p.cmd.ProcessState.ExitCode() }

func (p *process) printed() string { return p.stdout.String() + p.stderr.String() }

// quietly runs a command of the tested build, and kills it if it takes longer than limit.
func (s *site) quietly(limit time.Duration, args ...string) *process {
	p := s.spawn(s.tested, args...)
	if !p.exitsWithin(limit) {
		p.end(syscall.SIGKILL)
	}
	return p
}

// run runs a command like site.quietly, and also records the command and its result in the transcript.
func (s *site) run(limit time.Duration, args ...string) *process {
	p := s.quietly(limit, args...)
	result := fmt.Sprintf("exit %d", p.code())
	if p.signalled {
		result = fmt.Sprintf("kill -9 after %v", limit)
	} else if p.code() != 0 {
		result += ": " + lastLines(p.stderr.String(), 1)
	}
	s.note("paxbench %s  # %s", strings.Join(args, " "), result)
	return p
}

// orInterrupt picks the time limit for a command. It usually returns limit, but one time in five it returns a few
// milliseconds, so that the command is killed midway.
func (s *site) orInterrupt(limit time.Duration) time.Duration {
	if s.chance(5) {
		return time.Duration(5+s.rand.IntN(60)) * time.Millisecond
	}
	return limit
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// A node is a data directory together with the command line that a supervisor starts it with.
type node struct {
	id     int
	addr   string
	dir    string
	peers  []*node  // listed in --peers
	usual  []string // flags for every start
	wrong  []string // flags that the operator added by mistake
	store  string   // the value of --store, or "" for none of the flags that concern the store
	binary string
	role   role
	*process
}

type role int

const (
	outsider role = iota // not a member: not yet added, removed, or a duplicate
	voter
	replica
)

func (s *site) newNode(id int, usual ...string) *node {
	s.lastID = max(s.lastID, id)
	n := &node{id: id, addr: s.newAddr(), usual: usual, binary: s.tested}
	n.dir = fmt.Sprintf("data-%d", s.ips)
	n.peers = []*node{n}
	if len(s.stores) > 0 {
		n.store = s.stores[s.ips%len(s.stores)]
	}
	s.nodes = append(s.nodes, n)
	if s.tls {
		s.issue(n)
	}
	return n
}

func (s *site) issue(n *node) {
	if p := s.run(patient, "cert", "--dir", "certs", "--node", fmt.Sprint(n.id)); p.code() != 0 {
		s.fail(4, "cert failed: %s", p.printed())
	}
}

func peersFlag(nodes []*node) string {
	var entries []string
	for _, n := range nodes {
		entries = append(entries, fmt.Sprintf("%d=%s", n.id, n.addr))
	}
	return strings.Join(entries, ",")
}

// launch starts a node with its usual command line, plus the extra flags in once.
func (s *site) launch(n *node, once ...string) {
	args := []string{"serve", "--node", fmt.Sprint(n.id), "--cluster-id", "7", "--data-dir", n.dir,
		"--peers", peersFlag(n.peers)}
	if s.groups > 1 {
		args = append(args, "--groups", fmt.Sprint(s.groups))
	}
	if s.tls {
		args = append(args, "--tls", fmt.Sprintf("certs/node-%d", n.id))
	}
	if n.store != "" { // keep the log short, so that a node cannot rebuild its state from it
		args = append(args, "--store", n.store, "--snapshot-bytes", "16KiB", "--retain-bytes", "16KiB")
	}
	usual := n.usual
	if i := slices.Index(usual, "--start"); i >= 0 && len(once) > 0 && once[0] != "--rebuild-store" {
		// --start excludes --bootstrap and --rejoin
		usual = slices.Delete(slices.Clone(usual), i, i+2)
	}
	args = slices.Concat(args, usual, n.wrong, once)
	build := "paxbench"
	if n.binary == s.release {
		build = "paxbench-release"
	}
	s.note("%s %s &", build, strings.Join(args, " "))
	n.process = s.spawn(n.binary, args...)
}

// start is like launch, but returns only when the node is listening or has exited.
func (s *site) start(n *node, once ...string) {
	s.launch(n, once...)
	if !s.eventually(func() bool { return n.exitsWithin(10*time.Millisecond) || n.stdout.String() != "" }) {
		s.fail(4, "node %d neither listens nor exits: %s", n.id, n.printed())
	}
	if !n.running() {
		s.note("# it exits with %d: %s", n.code(), lastLines(n.stderr.String(), 1))
	}
}

// stop sends a signal to each of the nodes that is running, and waits for it to exit.
func (s *site) stop(signal syscall.Signal, nodes ...*node) {
	for _, n := range nodes {
		if n.running() {
			s.note("kill -%d  # node %d at %s", signal, n.id, n.addr)
			if !n.end(signal) {
				s.fail(4, "node %d ignores signal %d: %s", n.id, signal, lastLines(n.printed(), 5))
			}
		}
	}
}

// halt stops nodes with SIGTERM or SIGKILL, at random.
func (s *site) halt(nodes ...*node) { s.stop(oneOf(s, syscall.SIGTERM, syscall.SIGKILL), nodes...) }

func (s *site) restart(n *node) {
	s.halt(n)
	s.start(n)
}

// those returns the nodes that meet all conditions.
func (s *site) those(conditions ...func(*node) bool) (nodes []*node) {
	for _, n := range s.nodes {
		if !slices.ContainsFunc(conditions, func(met func(*node) bool) bool { return !met(n) }) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// pick returns a random node that meets all conditions, or nil if there is none.
func (s *site) pick(conditions ...func(*node) bool) *node {
	if nodes := s.those(conditions...); len(nodes) > 0 {
		return oneOf(s, nodes...)
	}
	return nil
}

func isUp(n *node) bool      { return n.running() }
func isDown(n *node) bool    { return !n.running() }
func isVoter(n *node) bool   { return n.role == voter }
func isReplica(n *node) bool { return n.role == replica }
func isMember(n *node) bool  { return n.role != outsider }

// hasQuorum reports whether a majority of the voters is running.
func (s *site) hasQuorum() bool { return 2*len(s.those(isVoter, isUp)) > len(s.those(isVoter)) }

func addrs(nodes []*node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.addr)
	}
	return all
}

// at returns args followed by the flags that point a command at the given nodes.
func (s *site) at(nodes []*node, args ...string) []string {
	args = append(slices.Clone(args), "--cluster-id", "7", "--targets", strings.Join(addrs(nodes), ","))
	if s.tls {
		args = append(args, "--tls", "certs/client-admin")
	}
	return args
}

// eventually reports whether a condition is met before the deadline.
func (s *site) eventually(condition func() bool) bool {
	deadline := time.Now().Add(patient)
	for pause := 20 * time.Millisecond; time.Now().Before(deadline); pause = min(2*pause, time.Second) {
		if condition() {
			return true
		}
		s.stopIfFailed()
		time.Sleep(pause)
	}
	return false
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }
