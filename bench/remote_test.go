package bench

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// running starts three processes that a test breaks, and gives a load of them that begins with the address of one alone.
func running(t *testing.T) (*cluster.Cluster, Config, *lines) {
	return runningWith(t, func(*cluster.Settings) {})
}

// runningWith is running with other settings.
func runningWith(t *testing.T, change func(*cluster.Settings)) (*cluster.Cluster, Config, *lines) {
	t.Helper()
	c, said := quick(t), &lines{t: t}
	s := cluster.DefaultSettings()
	s.SegmentBytes = 1 << 20
	change(&s)
	cl, err := cluster.Start(t.Context(), cluster.Config{Nodes: 3, Dir: t.TempDir(), Binary: program, Settings: s})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	c.Cluster, c.ClusterID, c.Log = Remote, uint64(cl.ID()), said.log
	return cl, c, said
}

// lines is what a run logged.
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

// leaderOf waits for the leader, and gives a follower as well.
func leaderOf(t *testing.T, cl *cluster.Cluster) (leader, follower *cluster.Member) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	id, err := cl.Nodes().Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return cl.Member(id), cl.Member(id%3 + 1)
}

// A node that is down, hangs or dies costs the whole result, or is taken for one that was read back. The load is given the address of
// one node, and has to find the others, dead ones included.
func TestRemoteNotWhole(t *testing.T) {
	t.Parallel()
	cl, c, said := running(t)
	leader, follower := leaderOf(t, cl)
	c.Targets = []string{leader.Addr()}
	measured := func(what string, lost *cluster.Member) {
		t.Helper()
		r, err := Run(t.Context(), c)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		s := &r.Safety
		if s.Verdict != result.OK || s.Replicas != 2 || s.Acked == 0 || len(s.Unread) != 1 || s.Unread[0].Node != int(lost.Node()) || s.Unread[0].Addr != lost.Addr() {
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

	// The leader hangs before anybody has noticed. Another one takes over.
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

// Without a majority a load waits for minutes, does not say for what, or loses what it had measured.
func TestRemoteWithoutQuorum(t *testing.T) {
	t.Parallel()
	cl, c, said := running(t)
	leader, follower := leaderOf(t, cl)
	c.Targets = cl.Addrs()
	c.Load.Rate, c.Load.Inflight, c.Load.Patience, c.Load.Duration = 0, 16, time.Second, 4*time.Second
	begun := time.Duration(-1) // when the first writes had been acknowledged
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
	// The nodes are dead a moment later, and by then the machine may have been slow for a part of the four seconds.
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

// A load that does not fit the cluster would measure something else than it says, or fail at the end with an error of decoding.
func TestRemoteMisfits(t *testing.T) {
	t.Parallel()
	quick(t) // in short mode the test ends here
	cl, err := cluster.Start(t.Context(), cluster.Config{Nodes: 1, Dir: t.TempDir(), InProcess: true, Settings: cluster.DefaultSettings()})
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
