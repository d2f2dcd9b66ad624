package admission

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestWhichClusterStops checks when a member of another cluster stops this node. A second cluster that goes on accepts
// writes that the real one never sees, but a mistyped address must not stop a healthy cluster.
func TestWhichClusterStops(t *testing.T) {
	for name, c := range map[string]struct {
		size                                                   int
		bootstrap, join, unattended, auto, old, serving, stops bool
	}{
		"alone":                       {size: 1, serving: true, stops: true},
		"alone, no leader there":      {size: 1, bootstrap: true},
		"restarted, no leader there":  {size: 1, unattended: true},
		"new":                         {size: 3, bootstrap: true, serving: true, stops: true},
		"unattended, no leader there": {size: 3, bootstrap: true, unattended: true, stops: true},
		"automatic, no leader there":  {size: 2, auto: true, stops: true},
		"joined":                      {size: 3, bootstrap: true, join: true, serving: true},
		"old":                         {size: 3, bootstrap: true, old: true, serving: true},
		"restarted":                   {size: 3, serving: true},
	} {
		f := newFixture(t, c.size, Config{Bootstrap: c.bootstrap, Join: c.join, Unattended: c.unattended, AutoBootstrap: c.auto})
		if c.old {
			f.now += int64(newFor)
		}
		f.ForeignPeer(9, c.serving)
		if f.fenced != c.stops {
			t.Errorf("%s: stops: %v", name, f.fenced)
		}
	}
}

// TestNewSinceBootstrap checks that the wait for a bootstrap does not count towards a cluster's age.
func TestNewSinceBootstrap(t *testing.T) {
	for age, stops := range map[time.Duration]bool{newFor / 2: true, newFor: false} {
		f := newFixture(t, 3, Config{RunID: 1, Bootstrap: true, Unattended: true, AwaitsInit: true})
		f.now += int64(time.Hour)
		f.RequestBootstrap()()
		f.LearnedUUID(100, true)
		f.now += int64(age)
		f.RequestBootstrap()()
		if f.ForeignPeer(9, true); f.fenced != stops {
			t.Errorf("%v after the bootstrap: stops: %v", age, f.fenced)
		}
	}
}

// TestWhoListensFirst checks which nodes give the real cluster time to stop them before they serve a client.
func TestWhoListensFirst(t *testing.T) {
	for _, c := range []struct {
		size int
		Config
		listens bool
	}{
		{1, Config{RunID: 1, Bootstrap: true, Unattended: true}, true},
		{1, Config{RunID: 1, AutoBootstrap: true}, true},
		{1, Config{Bootstrap: true, Unattended: true}, false},
		{1, Config{RunID: 1, Bootstrap: true}, false},
		{1, Config{RunID: 1, Unattended: true}, false},
		{2, Config{RunID: 1, Bootstrap: true, Unattended: true}, false},
	} {
		if newFixture(t, c.size, c.Config).ListensFirst() != c.listens {
			t.Errorf("%+v: listens first: %v", c, !c.listens)
		}
	}
	if !onCopy(t, 1).ListensFirst() {
		t.Error("a sole voter on a copy serves at once")
	}
}

// TestWarningWhenGrown checks that a node that would bootstrap a second cluster says so, once, when it gets a peer.
func TestWarningWhenGrown(t *testing.T) {
	for startsAlone, warnings := range map[bool][]int{true: {0, 1, 1}, false: {0, 0, 0}} {
		f := newFixture(t, 1, Config{StartsAlone: startsAlone})
		for replicas, want := range warnings {
			f.g.members.Newest().ReadReplicas = make([]wire.Member, replicas)
			f.MembersChanged(nil, &f.g.members)
			if got := strings.Count(f.log.String(), "--join-via"); got != want {
				t.Errorf("starts alone: %v: %d warnings with %d peers", startsAlone, got, replicas)
			}
		}
	}
}

// TestOnlySoleVoterIsOutgrown checks that an unknown voter stops only a node that believes that it decides alone. Any other
// leader may simply have missed a change.
func TestOnlySoleVoterIsOutgrown(t *testing.T) {
	for size, stops := range map[int]bool{1: true, 3: false} {
		f := newFixture(t, size, Config{})
		f.g.leader = 1
		if f.Outgrown(9); f.fenced != stops {
			t.Errorf("%d voters: stops: %v", size, f.fenced)
		}
	}
}
