package replica

import (
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestOtherValueIsNotAcknowledged lets another ballot take a batch's slot, and lets a snapshot skip that slot. The
// batch's client must not be given the outcome of the value that is applied instead.
func TestOtherValueIsNotAcknowledged(t *testing.T) {
	for name, edit := range map[string]func(*paxos.Chosen){
		"other ballot": func(c *paxos.Chosen) { c.Ballot++ },
		"later slot":   func(c *paxos.Chosen) { c.Slot++ },
	} {
		f := newFixture(t, 0)
		var outcomes errorList
		f.submit(t, &outcomes)
		f.Iterate(false)
		c := paxos.Chosen{Slot: f.proposer.inflights.first().Slot, Ballot: f.ballot, Frame: wire.Get(0)}
		edit(&c)
		if f.applyChosen([]paxos.Chosen{c}); !slices.Equal(outcomes, errorList{api.ErrUnknown}) {
			t.Errorf("%s: outcomes %v", name, outcomes)
		}
	}
}

// TestLastRecord checks that a loop that stops during a snapshot records its chosen prefix, unless its log has diverged.
// After a restart, the node would trust the wrong values up to that slot.
func TestLastRecord(t *testing.T) {
	for _, diverged := range []bool{false, true} {
		f := newFixture(t, 0)
		f.submit(t, new(errorList))
		f.run()
		f.Saving(f.chosen)
		f.diverged = diverged
		if f.Shutdown(); f.disk.WriteDue() == diverged {
			t.Errorf("diverged: %v, writes: %v", diverged, diverged)
		}
	}
}

// votingCluster counts the calls to Voted.
type votingCluster struct {
	Cluster
	calls int
}

func (c *votingCluster) Voted() { c.calls++ }

// TestWhatCountsAsAVote checks when the node's identity learns that it has voted. A node that says so too early skips the
// checks of an empty directory, and one that says so too late may lose its votes unnoticed.
func TestWhatCountsAsAVote(t *testing.T) {
	for name, c := range map[string]struct {
		st    paxos.Status
		join  bool
		calls int
	}{
		"vote":                     {paxos.Status{LastVoted: 6}, false, 1},
		"only the backup":          {paxos.Status{LastVoted: 5}, false, 0},
		"slots without a vote":     {paxos.Status{LastVoted: 5, Last: 6}, false, 0},
		"promise":                  {paxos.Status{Promised: 1}, false, 0},
		"promise of a joined node": {paxos.Status{Promised: 1}, true, 1},
		"joined node":              {paxos.Status{}, true, 0},
	} {
		f, cluster := newFixture(t, 0), &votingCluster{}
		f.cluster, f.votedBefore, f.recovered.backup, f.c.Join = cluster, false, 5, c.join
		f.publish(c.st)
		if f.publish(c.st); cluster.calls != c.calls {
			t.Errorf("%s: %d calls, want %d", name, cluster.calls, c.calls)
		}
	}
}

// TestLeaderComesWithItsEpoch checks that no leader is published with another leader's epoch, which a job would use as
// its fencing token.
func TestLeaderComesWithItsEpoch(t *testing.T) {
	f := newFixture(t, 0)
	own, later := f.ballot, wire.NewBallot(f.ballot.Counter()+1, 1)
	for name, c := range map[string]struct {
		st   paxos.Status
		want Leadership
	}{
		"leads":               {paxos.Status{Role: paxos.Leader, Leader: 1, Ballot: own}, Leadership{1, own, true}},
		"leads, before event": {paxos.Status{Role: paxos.Leader, Leader: 1, Ballot: later}, Leadership{Epoch: own}},
		"has stepped down":    {paxos.Status{Role: paxos.Follower, Ballot: own}, Leadership{Epoch: own}},
		"follows a new one":   {paxos.Status{Role: paxos.Follower, Leader: 2}, Leadership{Epoch: own}},
	} {
		f.publishLeadership(&c.st)
		if got, _ := f.Leadership(); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// TestFeedKnowsItsDuplicates checks that a subscriber gets no slot that is only chosen, and no more slots than the list of
// skipped blocks covers. It would be given the duplicate commands in the others.
func TestFeedKnowsItsDuplicates(t *testing.T) {
	f := newFixture(t, 0)
	for range feedSlots + 1 {
		f.submit(t, new(errorList))
		f.run()
	}
	applied := f.applier.Applied()
	f.submit(t, new(errorList))
	for range 3 {
		f.Iterate(false)
		if f.Flush(); f.disk.Write() != nil || f.disk.Sync() != nil {
			t.Fatal("the disk has failed")
		}
	}
	for from, want := range map[wire.Slot]int{applied: 1, 1: feedSlots} {
		feed := &request.Feed{Next: from, Done: make(chan struct{})}
		f.Feed(feed)
		if f.Iterate(false); f.chosen <= applied || len(feed.Held) != want {
			t.Errorf("%d slots from %d on, with %d chosen and %d applied", len(feed.Held), from, f.chosen, applied)
		}
	}
}
