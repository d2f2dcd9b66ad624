package bench

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// running starts three node processes. It returns the cluster, settings that treat it as a remote cluster, and the
// run's log. The caller sets Targets.
func running(t *testing.T) (*launch.Cluster, Config, *lines) {
	return runningWith(t, func(*cluster.Settings) {})
}

// runningWith is like running, but lets change modify the nodes' settings.
func runningWith(t *testing.T, change func(*cluster.Settings)) (*launch.Cluster, Config, *lines) {
	t.Helper()
	c, said := quick(t), &lines{t: t}
	s := nodeconfig.DefaultSettings()
	s.SegmentBytes = 1 << 20
	change(&s)
	cl, err := launch.Start(t.Context(), launch.Config{Nodes: 3, Dir: t.TempDir(), Binary: program, Settings: s})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	c.Cluster, c.ClusterID, c.Log = Remote, uint64(cl.ID()), said.log
	return cl, c, said
}

// lines collects the log output of a run.
type lines struct {
	t    *testing.T
	hook func(text string) // called with each line
	mu   sync.Mutex
	text string
}

func (l *lines) log(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := fmt.Sprintf(format, args...)
	l.text += line + "\n"
	l.t.Log(line)
	if l.hook != nil {
		l.hook(line)
	}
}

func (l *lines) want(text string) {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !strings.Contains(l.text, text) {
		l.t.Errorf("%q was not logged", text)
	}
}

// leaderOf waits for a leader and returns it together with one follower.
func leaderOf(t *testing.T, cl *launch.Cluster) (leader, follower *launch.Member) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	id, err := cl.Nodes().Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return cl.Member(id), cl.Member(id%3 + 1)
}

// TestRemoteDegraded checks that a run still has a result if a node is down, hangs or dies, and that the node is listed
// as not read back. The run gets one address and must discover the other nodes, including dead ones.
func TestRemoteDegraded(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	cl, c, said := running(t)
	leader, follower := leaderOf(t, cl)
	c.Targets = []string{leader.Addr()}
	measured := func(what string, lost *launch.Member) {
		t.Helper()
		r, err := Run(t.Context(), c)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		s := &r.Safety
		if s.Verdict != result.OK || s.Replicas != 2 || s.Acked == 0 || len(s.Unread) != 1 ||
			s.Unread[0].Node != int(lost.Node()) || s.Unread[0].Addr != lost.Addr() {
			t.Errorf("%s: %+v", what, s)
		}
		if r.Config.Nodes != 3 || r.Throughput.Ops == 0 {
			t.Errorf("%s: %d nodes, %+v", what, r.Config.Nodes, r.Throughput)
		}
	}

	said.hook = func(line string) {
		if strings.HasPrefix(line, "audit") {
			follower.Kill()
		}
	}
	measured("dies in the audit", follower)
	said.hook = nil

	measured("down", follower)
	said.want(fmt.Sprintf("node %d (%s) does not answer: connection refused", follower.Node(), follower.Addr()))
	if err := follower.Start(t.Context()); err != nil {
		t.Fatal(err)
	}

	// The leader hangs just before the run, so another node must take over.
	c.Targets = []string{follower.Addr()}
	if err := leader.Pause(); err != nil {
		t.Fatal(err)
	}
	measured("paused", leader)
	if err := leader.Resume(); err != nil {
		t.Fatal(err)
	}
	if r := mustRun(t, c); len(r.Safety.Unread) != 0 {
		t.Errorf("with all nodes up again: %+v", r.Safety)
	}
}

// TestRemoteWithoutQuorum checks that a run that loses its quorum keeps its measurements, and that a run without a
// quorum fails with an error that names the missing nodes.
func TestRemoteWithoutQuorum(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	cl, c, said := running(t)
	leader, follower := leaderOf(t, cl)
	c.Targets = cl.Addrs()
	c.Load.Rate, c.Load.Inflight, c.Load.Patience, c.Load.Duration = 0, 16, time.Second, 4*time.Second
	begun := time.Duration(-1) // time of the first acknowledged writes
	var killing sync.WaitGroup
	kill := func() {
		killing.Go(func() { leader.Kill() })
		killing.Go(func() { follower.Kill() })
	}
	c.Progress = func(i load.Interval) {
		if i.Start >= 0 && i.Ops > 0 && begun < 0 {
			begun = time.Duration(i.Start + i.Length)
			kill()
		}
	}
	r, err := Run(t.Context(), c)
	if begun < 0 {
		t.Error("nothing was acknowledged")
		kill()
	}
	killing.Wait()
	if err != nil {
		t.Fatal(err)
	}
	if s := &r.Safety; s.Verdict != result.Unchecked || len(s.Unread) != 3 || r.Validity.Verdict != result.Invalid {
		t.Errorf("%+v %+v", s, r.Validity)
	}
	// Require only half of the remaining time, because the nodes may take a while to die on a slow machine.
	if p := &r.Throughput; p.Ops == 0 || time.Duration(p.LongestGap) < (c.Load.Duration-begun)/2 {
		t.Errorf("the cluster was gone from %s on: %+v", begun, p)
	}
	said.want("does not answer any more")

	_, err = Run(t.Context(), c)
	if err == nil {
		t.Fatal("one of three nodes was measured")
	}
	for _, want := range []string{"no leader", leader.Addr(), follower.Addr()} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in: %v", want, err)
		}
	}
}

// TestRemoteIncompatible checks that a load that does not match the cluster is rejected up front. Otherwise it would
// measure the wrong thing or fail late with a decoding error.
func TestRemoteIncompatible(t *testing.T) {
	t.Parallel()
	quick(t) // skips the test in short mode
	cl, err := launch.Start(t.Context(),
		launch.Config{Nodes: 1, Dir: t.TempDir(), InProcess: true, Settings: nodeconfig.DefaultSettings()})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for want, change := range map[string]func(*Config){
		"--sm null":         func(c *Config) { c.Load.SM = load.Null },
		"--cluster-id 9":    func(c *Config) { c.ClusterID = 9 },
		"--read-mode lease": func(c *Config) { c.Load.Reads, c.Load.ReadMode = 0.5, load.ReadLease },
	} {
		c := quick(t)
		c.Cluster, c.Targets, c.ClusterID = Remote, cl.Addrs(), uint64(cl.ID())
		change(&c)
		if _, err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v", want, err)
		}
	}
}
