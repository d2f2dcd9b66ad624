package members

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

func startThree(t *testing.T) *testcluster.Cluster[*engine.Node] {
	return testcluster.New(t, 3, true, func(c testcluster.NodeConfig) (*engine.Node, error) {
		return engine.Open(engine.Config{Node: c.Node, Cluster: 7, Members: c.Members, Listener: c.Listener, Dir: c.Dir,
			Bootstrap: c.Bootstrap, SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) engine.StateMachine {
				return &engine.Simple{Do: func([]byte) []byte { return nil }}
			}})
	})
}

// command returns what one command would act on, with node 1 as its only target.
func command(nodes *testcluster.Cluster[*engine.Node]) *Cluster {
	return &Cluster{Surveyor: admin.Surveyor{Nodes: admin.Nodes{Cluster: 7, Addrs: []string{nodes.Members[1]}}},
		Timeout: time.Minute}
}

// TestChange checks the outcomes of changes. A mistyped ID or address must be reported as not done, and never as done.
func TestChange(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	for _, x := range []struct{ change, outcome, why string }{
		{"add 4=" + nodes.Members[2], outcomeNotDone, "node 2 answers at"},
		{"remove 9", outcomeNotDone, "node 9 is not a member"},
		{"remove 3", outcomeDone, ""},
	} {
		a, err := command(nodes).Change(t.Context(), x.change, t.Logf)
		if a.Outcome != x.outcome || (err == nil) != (x.why == "") || !strings.Contains(a.Error, x.why) {
			t.Fatalf("%s: %s, %v", x.change, a.Outcome, err)
		}
		if n := len(a.Configurations); err == nil && len(a.Configurations[n-1].Members) != 2 {
			t.Errorf("%s: the members are %v", x.change, a.Configurations)
		}
	}
}

// TestCheckMajorityLost checks that a cluster counts as lost only when every other member was asked, and too few answer.
// Otherwise refound would split a working cluster in two.
func TestCheckMajorityLost(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	if _, err := command(nodes).Transfer(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	nodes.Stop(1)
	p, err := engine.PlanRefounding(engine.RefoundConfig{From: []string{nodes.Dir + "/1"}, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := CheckMajorityLost(t.Context(), p, nodes.Members); err == nil || errors.As(err, new(UncheckedError)) {
		t.Errorf("two of three members are running: %v", err)
	}
	nodes.Stop(2)
	if err := CheckMajorityLost(t.Context(), p, nodes.Members); err != nil {
		t.Errorf("one of three members is running: %v", err)
	}
}
