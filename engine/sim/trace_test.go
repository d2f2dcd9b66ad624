package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestViolationNamesVotes checks that a violation's message names the values, ballots, votes and quorum. Without them,
// a developer would have to add print statements and rerun the seed.
func TestViolationNamesVotes(t *testing.T) {
	w := newWorld(Options{Seed: 3, Nodes: 3, Knobs: func(k *Knobs) { k.Mode, k.Quorums, k.Fsync = paxos.ModeMulti, paxos.Quorums{}, always }})
	defer w.close()
	o := w.oracles[0]
	const red, blue = uint64(0xaaaaaaaa) << 32, uint64(0xbbbbbbbb) << 32
	o.vote(1, 5, wire.NewBallot(1, 1), red)
	o.vote(2, 5, wire.NewBallot(1, 1), red)
	defer func() {
		v, _ := recover().(*Violation)
		if v == nil || v.Property != "S4" {
			t.Fatalf("%v", v)
		}
		for _, part := range []string{"value bbbbbbbb is proposed at ballot 2.3", "ballot 1.1 value aaaaaaaa voted by nodes 1 2", "quorum is 2 of [1 2 3]"} {
			if !strings.Contains(v.Detail, part) {
				t.Errorf("%q does not contain %q", v.Detail, part)
			}
		}
	}()
	o.vote(3, 5, wire.NewBallot(2, 3), blue)
}

// TestTraceShowsDetails checks that a trace shows the content of events: values, client requests and the end of a
// pause.
func TestTraceShowsDetails(t *testing.T) {
	var all strings.Builder
	w := newWorld(Options{Seed: 3, Nodes: 3, Trace: func(l string) { all.WriteString(l + "\n") }, Knobs: func(k *Knobs) {
		k.Mode, k.Quorums, k.Fsync, k.Groups, k.Chaos, k.Changes = paxos.ModeMulti, paxos.Quorums{}, always, 1, 2*time.Second, false
	}})
	defer w.close()
	w.start()
	w.nemesis.over = true
	w.procs[2].until(&w.procs[2].pausedUntil, 10*time.Millisecond, "awake")
	w.chaos()
	for _, part := range []string{"awake", "Accept ", " of session ", ": put key-", ": read key-", ", linearizable", "open a session", "(no-op)"} {
		if !strings.Contains(all.String(), part) {
			t.Errorf("the trace does not contain %q", part)
		}
	}
}
