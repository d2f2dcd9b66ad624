package storage

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// epochAndTime executes a command on a timeTeller, and returns its epoch and its time.
func epochAndTime(c *rig.Cluster) (epoch wire.Ballot, at int64) {
	c.T.Helper()
	o := c.Retry(c.OpenSession(), 1, 0, "a")
	at, _ = strconv.ParseInt(o.Texts[0], 10, 64)
	return o.Epoch, at
}

// jumpTime logs a time, as a leader with a wrong clock would.
func jumpTime(c *rig.Cluster, to time.Time) {
	c.T.Helper()
	testcluster.Eventually(c.T, "the wrong time is logged", func() bool {
		f, done := wire.GetCopy(wire.Directive{Kind: wire.DirectiveTime, Value: uint64(to.UnixNano())}.Append(nil)), make(chan error, 1)
		blk, _, _ := wire.ParseBlock(f.Bytes())
		if rig.Stages(c.Leader().Group(1)).Loop.Propose(f, blk, 0,
			engine.CompletionFunc(func(r *engine.Result) { done <- r.Err() })) != wire.StatusOK {
			f.Release()
			return false
		}
		return <-done == nil
	})
}

// storedTimeTeller is a timeTeller on disk. It has no state, so only its mark matters.
type storedTimeTeller struct {
	*rig.TimeTeller
	rig.StoreFiles
}

// tellingTime runs a timeTeller in the given kind of store.
func tellingTime(store func(*engine.Config)) func(*engine.Config) {
	return func(c *engine.Config) {
		store(c)
		create := c.NewStateMachine
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			if files, ok := create(g).(rig.StoreFiles); ok {
				return storedTimeTeller{&rig.TimeTeller{}, files}
			}
			return &rig.TimeTeller{}
		}
	}
}

// Another system may use epochs as fencing tokens, and a state machine may have acted on the time. Neither may fall when a
// cluster starts again from a backup or from a directory, and a margin must cover the elections after the backup.
func TestEpochAndTimeKeepRising(t *testing.T) {
	testutil.Long(t)
	rig.ForBothStores(t, testEpochAndTimeKeepRising)
}

func testEpochAndTimeKeepRising(t *testing.T, store func(*engine.Config)) {
	for _, test := range []struct {
		nodes, margin int
		backup        bool
	}{{1, 0, false}, {1, 0, true}, {3, 0, true}, {1, 100, true}, {3, 100, true}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			c := rig.NewCluster(t, test.nodes, true, tellingTime(store))
			elect := func() (epoch wire.Ballot) {
				for range 3 {
					c.StopAll()
					c.StartAll()
					epoch, _ = epochAndTime(c)
				}
				return epoch
			}
			ahead := time.Now().Add(time.Hour)
			jumpTime(c, ahead)
			seen, b := elect(), c.BackUp("a")
			if test.margin > 0 {
				seen = elect()
			}
			c.StopAll()
			for id := range c.Members {
				rc := engine.RefoundConfig{Dir: c.DirOf(id), Node: id, Members: c.Members, EpochMargin: test.margin,
					NewStore: rig.NewDiskTally}
				plan := func() (*engine.Refounding, error) { return engine.PlanRestore(rc, b.Groups, b.Files) }
				if !test.backup {
					rc.From, rc.Members = []string{copyDir(t, rc.Dir)}, nil
					plan = func() (*engine.Refounding, error) { return engine.PlanRefounding(rc) }
				}
				p, err := plan()
				if err == nil {
					err = errors.Join(os.RemoveAll(rc.Dir), p.Write(), p.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			c.StartAll()
			if epoch, at := epochAndTime(c); epoch <= seen || at != ahead.UnixNano() {
				t.Errorf("epoch %v follows %v, and time %v follows %v", epoch, seen, time.Unix(0, at), ahead)
			}
		})
	}
}

// The largest margin must leave a cluster that an empty node can join, because a node ignores ballots far above its own.
func TestLargestEpochMargin(t *testing.T) {
	testutil.Slow(t)
	for mode, most := range map[paxos.Mode]int{paxos.ModeMulti: 262144, paxos.ModeFast: 2048} {
		t.Run(mode.String(), func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Mode = mode })
			b := c.BackUp("before")
			c.StopAll()
			for id := range c.Members {
				rc := engine.RefoundConfig{Dir: c.DirOf(id), Node: id, Members: c.Members, EpochMargin: most + 1}
				if _, err := engine.PlanRestore(rc, b.Groups, b.Files); err == nil {
					t.Fatalf("mode %v accepts a margin of %d", mode, rc.EpochMargin)
				}
				rc.EpochMargin = most
				p, err := engine.PlanRestore(rc, b.Groups, b.Files)
				if err == nil {
					err = errors.Join(os.RemoveAll(rc.Dir), p.Write(), p.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			c.StartAll()
			c.Commit("after")
			waitConfirmed(c)
			c.Stop(3)
			os.RemoveAll(c.DirOf(3))
			c.Config = func(c *engine.Config) { c.Mode, c.Rejoin = mode, true }
			c.Start(3)
			c.Commit("last")
			c.Equal(1)
		})
	}
}

// A majority's wrong clocks stop the replicated time. Every node must report that, and ResetTime must repair it for good.
func TestResetTime(t *testing.T) { rig.WithBothStores(t, testResetTime) }

func testResetTime(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, tellingTime(store))
	jumpTime(c, time.Now().AddDate(14, 0, 0))
	reported := func(want bool) {
		t.Helper()
		c.Equal(1)
		for id, n := range c.Nodes {
			if ahead := n.Group(1).Status().TimeAheadNanos; ahead > 0 != want {
				t.Errorf("node %d reports that the time is %v ahead", id, time.Duration(ahead))
			}
		}
	}
	reported(true)
	time.Sleep(time.Second) // the nodes learn each other's builds
	if err := c.Followers(c.Leader())[0].Group(1).ResetTime(t.Context()); !errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("on a follower: %v", err)
	}
	if err := c.Leader().Group(1).ResetTime(t.Context()); err != nil {
		t.Fatal(err)
	}
	reported(false)
	c.StopAll()
	c.StartAll()
	before := time.Now().UnixNano()
	if _, at := epochAndTime(c); at < before || at > time.Now().UnixNano() {
		t.Errorf("the time is %v at %v", time.Unix(0, at), time.Now())
	}
}
