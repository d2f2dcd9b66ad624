package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// mustRun runs c and checks the properties that every successful run must have.
func mustRun(t *testing.T, c Config) *result.Result {
	t.Helper()
	if c.Load.Rate > 0 && c.Load.Ops == 0 && c.Load.Duration < time.Second && len(c.Faults) == 0 {
		byCount(&c)
	}
	r, err := Run(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	s := &r.Safety
	if s.Verdict != result.OK || s.Lost != 0 || s.Duplicated != 0 || s.Acked == 0 || s.Replicas != r.Config.Nodes {
		t.Fatalf("safety: %+v", s)
	}
	if r.Throughput.Ops == 0 || r.Latency.Response.Count == 0 {
		t.Errorf("measured nothing: %+v", r.Throughput)
	}
	for name := range r.Figures {
		if _, err := result.ParseSLO("figures." + name + ">=0"); err != nil {
			t.Errorf("a note's figure cannot be an objective: %v", err)
		}
	}
	var b bytes.Buffer
	if err := r.Encode(&b); err != nil {
		t.Fatal(err)
	}
	if _, err := result.Decode(&b); err != nil {
		t.Errorf("the JSON does not read back: %v", err)
	}
	if left, _ := os.ReadDir(c.DataDir); len(left) != 0 && !c.KeepData {
		t.Errorf("data left behind: %v", left)
	}
	return r
}

// TestRunProcesses checks end to end that a run fills in every part of the result with plausible values.
func TestRunProcesses(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.NoProbe = false
	r := mustRun(t, c)
	k := r.Cost
	if k.CPU <= 0 || k.WALBytes < 16 || k.NetBytes < 32 || k.Fsyncs <= 0 || k.Messages <= 0 {
		t.Errorf("costs: %+v", k)
	}
	if k.WALBytes > 3000 || k.Fsyncs > 10 {
		t.Errorf("costs of far more than the measured operations: %+v", k)
	}
	if b := r.Breakdown; min(b.Client, b.Batch, b.Disk, b.Apply) <= 0 || b.Mean != r.Latency.Response.Mean ||
		r.Bottleneck.Text == "" || r.GeneratorCores <= 0 {
		t.Errorf("breakdown %+v, bottleneck %+v, generator %v", b, r.Bottleneck, r.GeneratorCores)
	}
	if s := r.Stages; s.Quorum.Count == 0 || s.WAL.Count == 0 || s.Apply.Count == 0 || s.Queue.Count == 0 {
		t.Errorf("stages: %+v", s)
	}
	if l := r.Limits; l.FsyncP50 <= 0 || l.LoopbackRTTP50 <= 0 || l.PipeOpsPerSec <= 0 {
		t.Errorf("limits: %+v", l)
	}
	if r.Env.CPU == "" || r.Env.Disk.Type == "" || r.Seed != 1 || r.Config.Fsync != "always" || r.Config.Nodes != 3 {
		t.Errorf("env %+v, seed %d, config %+v", r.Env, r.Seed, r.Config)
	}
}

// TestRunFaults checks that kill and pause faults hit the right node at the right time, are repaired, and lose no
// acknowledged writes.
func TestRunFaults(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Load.Rate, c.Load.Duration = 300, 10*time.Second
	for _, spec := range []string{"kill:leader@500ms+1s", "pause:leader@2500ms+1s", "kill:follower@4500ms+500ms", "pause:node2@5700ms+300ms"} {
		f, err := cluster.ParseFault(spec)
		if err != nil {
			t.Fatal(err)
		}
		c.Faults = append(c.Faults, f)
	}
	r := mustRun(t, c)
	if len(r.Faults) != len(c.Faults) {
		t.Fatalf("%d faults of %d: %+v", len(r.Faults), len(c.Faults), r.Faults)
	}
	for i, f := range r.Faults {
		want := c.Faults[i]
		t.Logf("%s: %+v", want, f)
		if f.Kind != string(want.Kind) || f.Target != want.Target || len(f.Nodes) != 1 {
			t.Errorf("%s was reported as %+v", want, f)
		}
		if f.At < int64(want.At) || f.Healed < f.At+int64(want.For/2) {
			t.Errorf("%s was injected at %s and repaired at %s", want, time.Duration(f.At), time.Duration(f.Healed))
		}
		if !cameBack(r, &f) {
			t.Errorf("%s: the service never came back", want)
		}
	}
	if got := r.Figures["catch_up_ns"]; len(got) != len(r.Faults) {
		t.Errorf("times to catch up: %v", got)
	}
	if r.Faults[3].Nodes[0] != 2 {
		t.Errorf("node2 is %v", r.Faults[3].Nodes)
	}
	for _, reason := range r.Validity.Reasons {
		if strings.Contains(reason, "catch up") {
			t.Error(reason)
		}
	}
}

// TestRunFast checks that mode fast, with clients on every node, neither loses nor duplicates colliding writes,
// survives the loss of the leader, and reports its statistics.
func TestRunFast(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, nodes := range []int{3, 5} {
		c := quick(t)
		c.Nodes, c.Engine.Mode, c.Load.Clients = nodes, "fast", nodes
		c.Load.Rate, c.Load.Duration = 300, 2*time.Second
		f, err := cluster.ParseFault("kill:leader@500ms+500ms")
		if err != nil {
			t.Fatal(err)
		}
		if nodes == 5 {
			c.Load.Duration, c.Faults = 4*time.Second, append(c.Faults, f)
		}
		r := mustRun(t, c)
		notes := strings.Join(r.Validity.Notes, "\n")
		var won, fast, collided, recovered uint64
		at := strings.Index(notes, "fast rounds: ")
		if at < 0 {
			t.Fatalf("%d nodes: nothing is said of fast rounds in\n%s", nodes, notes)
		}
		n, err := fmt.Sscanf(notes[at:], "fast rounds: %d batches, %d of them chosen by a fast quorum; collisions in %d slots; %d slots recovered", &won, &fast, &collided, &recovered)
		if n != 4 || fast == 0 || fast > won {
			t.Errorf("%d nodes: %d batches, %d fast (%v) in\n%s", nodes, won, fast, err, notes)
		}
		if len(r.Faults) != len(c.Faults) {
			t.Errorf("%d nodes: faults %+v", nodes, r.Faults)
		}
		t.Logf("%d nodes: %d batches, %d fast, %d collisions, %d recovered", nodes, won, fast, collided, recovered)
	}
}

// TestRunCatchUpFromSnapshot checks that a follower that falls behind the retained log catches up from a snapshot and
// passes the audit, and that disk usage stays bounded.
func TestRunCatchUpFromSnapshot(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.Engine.SnapshotBytes, c.Engine.RetainBytes = 1<<20, 1<<20
	c.Load.Rate, c.Load.Inflight, c.Load.Values.Sizes = 4000, 1024, load.FixedSize(1000)
	// Keep the node down for a number of operations rather than a time, so that it falls behind the retained log even
	// on a slow machine.
	const away, back = 1000, 8000
	c.Load.Duration, c.Load.Ops = 0, back+4000
	var cl *launch.Cluster
	c.hooks.Cluster = func(started *launch.Cluster) { cl = started }
	over := uint64(0) // finished operations, including those that timed out
	gone := make(chan error, 1)
	c.Progress = func(i load.Interval) {
		before := over
		over += i.Ops + i.Failed + i.Unknown
		if before < away && over >= away {
			go func() { gone <- cl.Member(2).Kill() }()
		}
		if before < back && over >= back {
			go func() {
				if err := errors.Join(<-gone, cl.Member(2).Start(t.Context())); err != nil {
					t.Error(err)
				}
			}()
		}
	}
	var once sync.Once
	installed := uint64(0)
	c.hooks.Query = func(_ int, answer []byte) []byte { // the audit starts only after all nodes have caught up
		once.Do(func() {
			m, err := cl.Nodes().Metrics(t.Context(), 1, false)
			if installed = m.SnapInstalls; err != nil {
				t.Error(err)
			}
		})
		return answer
	}
	r := mustRun(t, c)
	if installed == 0 {
		t.Error("node 2 has installed no snapshot")
	}
	for _, n := range r.Nodes {
		t.Logf("%+v", n)
		if n.Node != 2 && n.Snapshots == 0 {
			t.Errorf("node %d has written no snapshot", n.Node)
		}
		if n.DiskBytesMax == 0 || n.DiskBytesMax > 40<<20 {
			t.Errorf("node %d: %d bytes on disk", n.Node, n.DiskBytesMax)
		}
	}
}

// TestRunInProcess covers the code paths for an in-process cluster, the null state machine, the call API and reads.
func TestRunInProcess(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Cluster, c.Load.API, c.Load.Reads = InProc, load.APICall, 0.3
	if r := mustRun(t, c); r.Latency.Reads == nil || r.Latency.Reads.Count == 0 {
		t.Error("no reads")
	}
	c = quick(t)
	c.Cluster, c.Engine.StateMachine, c.Load.SM, c.Nodes = InProc, "null", load.Null, 1
	c.Load.Duration = 300 * time.Millisecond
	mustRun(t, c)
}

// TestRunGenerators checks that several generators produce one combined load, with one audit and one history. It also
// checks that a generator that fails to start ends the run instead of hanging it.
func TestRunGenerators(t *testing.T) {
	testutil.Long(t)
	// This test is not parallel, because other tests' clusters could stall it for its whole short measurement.
	for _, machine := range []load.SM{load.KV, load.Null} {
		c := quick(t)
		c.Load.Clients, c.Generators, c.Cluster, c.Load.HistoryKeys = 5, 3, InProc, 64
		c.Engine.StateMachine, c.Load.SM = machine.String(), machine
		var seen uint64
		c.Progress = func(i load.Interval) { seen += i.Ops + i.LateWarmupOps }
		r := mustRun(t, c)
		filled := map[load.SM]uint64{load.KV: uint64(c.Load.Keys)}[machine]
		if r.Config.Generators != 3 || r.Latency.Response.Count != 1200 || r.Safety.Acked != seen+filled || seen < 1600-1 {
			t.Errorf("%v: %d generators, %d latencies of 1200 operations due, %d acknowledged, %d seen in intervals", machine, r.Config.Generators, r.Latency.Response.Count, r.Safety.Acked, seen)
		}
		if h, err := r.Distribution("response"); err != nil || h.TotalCount() != 1200 {
			t.Errorf("%v: %v", machine, err)
		}
		s := r.Safety
		if s.Linearizable != result.OK || s.History == nil || s.History.Calls == 0 || machine == load.KV && s.History.Keys == 0 {
			t.Errorf("%v: the history of all three is not judged: %s, %+v, %q", machine, s.Linearizable, s.History, r.Validity.Notes)
		}
	}
	c := quick(t)
	c.Generators, c.Cluster, c.Binary = 2, InProc, "/bin/false"
	if _, err := Run(context.Background(), c); err == nil || !strings.Contains(err.Error(), "ended before it was ready") {
		t.Error(err)
	}
}

// TestRunKeepsData checks that KeepData preserves the nodes' logs.
func TestRunKeepsData(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.KeepData, c.Load.Duration, c.Nodes = true, 200*time.Millisecond, 1
	mustRun(t, c)
	logs, err := filepath.Glob(filepath.Join(c.DataDir, "run-*", "cluster", "node1", "wal", "*"))
	if err != nil || len(logs) == 0 {
		t.Errorf("no log kept: %v, %v", logs, err)
	}
}

// blockDropper is a target that acknowledges every twentieth block without sending it.
type blockDropper struct {
	load.Target
	blocks int
}

func (l *blockDropper) Submit(b load.Block, done load.Completion) error {
	if l.blocks++; l.blocks%20 != 10 {
		return l.Target.Submit(b, done)
	}
	done.Complete(&load.Reply{Slot: 1, Session: 1 << 16, First: wire.Seq(l.blocks)})
	return nil
}

// TestAuditFindsLostWrites checks that the audit detects acknowledged writes that were never executed.
func TestAuditFindsLostWrites(t *testing.T) {
	t.Parallel()
	for _, machine := range []load.SM{load.KV, load.Null} {
		c := quick(t)
		c.Engine.StateMachine, c.Load.SM = machine.String(), machine
		c.Cluster, c.Nodes = InProc, 1
		c.hooks.Target = func(t load.Target) load.Target { return &blockDropper{Target: t} }
		r, err := Run(context.Background(), c)
		if err != nil {
			t.Fatal(err)
		}
		if r.Safety.Verdict != result.Violated || r.Safety.Lost == 0 || len(r.Safety.Details) == 0 {
			t.Errorf("%v: %+v", machine, r.Safety)
		}
		var b bytes.Buffer
		if err := r.Encode(&b); err != nil {
			t.Fatal(err)
		}
		if shown, err := result.Decode(&b); err != nil || !shown.Voided || shown.Throughput.Ops != 0 {
			t.Errorf("%v: a run that lost writes shows numbers: %+v, %v", machine, shown, err)
		}
		if left, _ := os.ReadDir(c.DataDir); len(left) == 0 {
			t.Errorf("%v: the data of a violation was thrown away", machine)
		}
	}
}

// blockDuplicator is a target that sends every hundredth block twice, as two separate blocks.
type blockDuplicator struct {
	load.Target
	blocks int
}

type recordedBlock struct {
	load.Block
	commands [][]byte
}

func (b *recordedBlock) Add(cmd []byte) bool {
	ok := b.Block.Add(cmd)
	if ok {
		b.commands = append(b.commands, bytes.Clone(cmd))
	}
	return ok
}

type discardReply struct{ done chan struct{} }

func (n discardReply) Complete(*load.Reply) { close(n.done) }

func (s *blockDuplicator) NewBlock() load.Block { return &recordedBlock{Block: s.Target.NewBlock()} }

func (s *blockDuplicator) Submit(b load.Block, done load.Completion) error {
	r := b.(*recordedBlock)
	if s.blocks++; s.blocks%10 == 1 { // a busy machine sends only a few, large blocks
		again := s.Target.NewBlock()
		for _, cmd := range r.commands {
			again.Add(cmd)
		}
		n := discardReply{make(chan struct{})}
		if err := s.Target.Submit(again, n); err == nil {
			<-n.done
		}
	}
	return s.Target.Submit(r.Block, done)
}

// TestAuditFindsDuplicatedWrites checks that the audit detects writes that were executed twice, which sessions are
// meant to prevent.
func TestAuditFindsDuplicatedWrites(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Cluster, c.Nodes = InProc, 1
	c.hooks.Target = func(t load.Target) load.Target { return &blockDuplicator{Target: t} }
	r, err := Run(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	if r.Safety.Verdict != result.Violated || r.Safety.Duplicated == 0 {
		t.Errorf("%+v", r.Safety)
	}
}

// TestAuditReadsEveryReplica checks that the audit detects a single replica that lost its state. Reading only the
// leader, or only the first replica to answer, would miss it.
func TestAuditReadsEveryReplica(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.hooks.Query = func(node int, answer []byte) []byte {
		if node != 2 {
			return answer
		}
		return binary.AppendUvarint(binary.AppendUvarint(nil, 0), 0) // an empty final page
	}
	r, err := Run(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	if r.Safety.Verdict != result.Violated || r.Safety.Lost != r.Safety.Acked {
		t.Errorf("%+v", r.Safety)
	}
}

// TestRunNoticesDeath checks that a node that exits unexpectedly ends the run with an error that points to the node's
// log.
func TestRunNoticesDeath(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Load.Duration = time.Minute
	c.hooks.Cluster = func(cl *launch.Cluster) {
		time.AfterFunc(300*time.Millisecond, func() { syscall.Kill(cl.Member(2).PID(), syscall.SIGKILL) })
	}
	start := time.Now()
	_, err := Run(context.Background(), c)
	if err == nil || !strings.Contains(err.Error(), "node 2 exited unexpectedly") || !strings.Contains(err.Error(), "node2.log") {
		t.Errorf("error %v", err)
	}
	if took := time.Since(start); took > 30*time.Second {
		t.Errorf("it took %s", took)
	}
}

// TestRunReplicaHangs checks that a run with a hung replica still has a result, lists the replica as not read back, and
// is marked invalid.
func TestRunReplicaHangs(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.hooks.Converge = time.Second
	var hung *launch.Member
	c.hooks.Cluster = func(cl *launch.Cluster) {
		_, hung = leaderOf(t, cl)
		if err := hung.Pause(); err != nil {
			t.Error(err)
		}
	}
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if s := &r.Safety; r.Throughput.Ops == 0 || s.Verdict != result.OK || s.Replicas != 2 || len(s.Unread) != 1 || s.Unread[0].Node != int(hung.Node()) {
		t.Errorf("%+v %+v", r.Throughput, s)
	}
	if v := &r.Validity; v.Verdict != result.Invalid || !strings.Contains(strings.Join(v.Reasons, "\n"), "not compared") {
		t.Errorf("%+v", v)
	}
}

// TestRunStopped checks that stopping a run gives a result marked as partial. Stopping it before the load must return
// ErrInterrupted and leave no data behind.
func TestRunStopped(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Load.Duration = time.Minute
	stop := make(chan struct{})
	c.Stop = stop
	c.Progress = func(i load.Interval) {
		if i.Start >= int64(500*time.Millisecond) && !closed(stop) {
			close(stop)
		}
	}
	if r := mustRun(t, c); !r.Partial || r.Throughput.Window > int64(30*time.Second) {
		t.Errorf("partial %v after %s", r.Partial, time.Duration(r.Throughput.Window))
	}
	c = quick(t)
	c.Stop = stop
	if _, err := Run(context.Background(), c); !errors.Is(err, ErrInterrupted) {
		t.Errorf("error %v", err)
	}
	if left, _ := os.ReadDir(c.DataDir); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

func closed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// TestRemote runs two loads on the same cluster. The second must not mistake the first one's writes for its own or for
// duplicates.
func TestRemote(t *testing.T) {
	t.Parallel()
	cl, err := launch.Start(context.Background(), launch.Config{Nodes: 3, Dir: t.TempDir(), InProcess: true, Settings: nodeconfig.DefaultSettings()})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for seed := range uint64(2) {
		c := quick(t)
		c.Cluster, c.Targets, c.ClusterID = Remote, cl.Addrs(), uint64(cl.ID())
		c.Load.Seed, c.Load.Duration = seed+1, 300*time.Millisecond
		mustRun(t, c)
	}
}

// TestValidate checks that invalid settings are rejected with an error that names the flag.
func TestValidate(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Config){
		"--nodes 0":  func(c *Config) { c.Nodes = 0 },
		"--nodes 65": func(c *Config) { c.Nodes = 65 },
		"--cluster inproc": func(c *Config) {
			c.Cluster, c.Faults = InProc, []cluster.Fault{{Kind: fault.Kill, Target: "leader", For: 1}}
		},
		"the run ends at 600ms": func(c *Config) { c.Faults = []cluster.Fault{{Kind: fault.Kill, Target: "leader", For: time.Hour}} },
		"--targets":             func(c *Config) { c.Cluster = Remote },
		"--procs -1":            func(c *Config) { c.Procs = -1 },
		"--procs 2000":          func(c *Config) { c.Procs = 2000 },
		"--procs with":          func(c *Config) { c.Cluster, c.Procs = InProc, 2 },
		"--reads":               func(c *Config) { c.Load.Reads = 2 },
		"the nodes disagree":    func(c *Config) { c.Load.SM = load.Null },
		"--duration -1s: give":  func(c *Config) { c.Load.Duration = -time.Second },
	} {
		c := quick(t)
		change(&c)
		if _, err := Run(context.Background(), c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v", want, err)
		}
	}
}
