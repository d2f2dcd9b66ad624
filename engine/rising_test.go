package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// epochAndTime executes a command on a timeTeller, and returns its epoch and its time.
func (c *cluster) epochAndTime() (epoch wire.Ballot, at int64) {
	c.T.Helper()
	o := c.retry(c.openSession(), 1, 0, "a")
	at, _ = strconv.ParseInt(o.texts[0], 10, 64)
	return o.Epoch, at
}

// jumpTime logs a time, as a leader with a wrong clock would.
func (c *cluster) jumpTime(to time.Time) {
	c.T.Helper()
	eventually(c.T, "the wrong time is logged", func() bool {
		f, done := wire.GetCopy(wire.AppendTime(nil, to.UnixNano())), make(chan error, 1)
		blk, _, _ := wire.ParseBlock(f.Bytes())
		if c.leader().Group(1).loop.Propose(f, blk, 0, CompletionFunc(func(r *Result) { done <- r.Err() })) != wire.StatusOK {
			f.Release()
			return false
		}
		return <-done == nil
	})
}

// storeFiles is what a DiskStateMachine has beyond a StateMachine.
type storeFiles interface {
	Open(dir string) (string, error)
	Commit(mark string) (string, error)
	Close() error
}

// storedTimeTeller is a timeTeller on disk. It has no state, so only its mark matters.
type storedTimeTeller struct {
	*timeTeller
	storeFiles
}

// tellingTime runs a timeTeller in the given kind of store.
func tellingTime(store func(*Config)) func(*Config) {
	return func(c *Config) {
		store(c)
		create := c.NewStateMachine
		c.NewStateMachine = func(g wire.GroupID) StateMachine {
			if files, ok := create(g).(storeFiles); ok {
				return storedTimeTeller{&timeTeller{}, files}
			}
			return &timeTeller{}
		}
	}
}

// Another system may use epochs as fencing tokens, and a state machine may have acted on the time. Neither may fall when a
// cluster starts again from a backup or from a directory, and a margin must cover the elections after the backup.
func TestEpochAndTimeKeepRising(t *testing.T) {
	testlong.Slow(t)
	forBothStores(t, testEpochAndTimeKeepRising)
}

func testEpochAndTimeKeepRising(t *testing.T, store func(*Config)) {
	for _, test := range []struct {
		nodes, margin int
		backup        bool
	}{{1, 0, false}, {1, 0, true}, {3, 0, true}, {1, 100, true}, {3, 100, true}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			c := newCluster(t, test.nodes, true, tellingTime(store))
			elect := func() (epoch wire.Ballot) {
				for range 3 {
					c.stopAll()
					c.startAll()
					epoch, _ = c.epochAndTime()
				}
				return epoch
			}
			ahead := time.Now().Add(time.Hour)
			c.jumpTime(ahead)
			seen, b := elect(), c.backUp("a")
			if test.margin > 0 {
				seen = elect()
			}
			c.stopAll()
			for id := range c.Members {
				rc := RefoundConfig{Dir: c.dirOf(id), Node: id, Members: c.Members, EpochMargin: test.margin,
					NewStore: newDiskTally}
				plan := func() (*Refounding, error) { return PlanRestore(rc, b.groups, b.files) }
				if !test.backup {
					rc.From, rc.Members = []string{copyDir(t, rc.Dir)}, nil
					plan = func() (*Refounding, error) { return PlanRefounding(rc) }
				}
				p, err := plan()
				if err == nil {
					err = errors.Join(os.RemoveAll(rc.Dir), p.Write(), p.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			c.startAll()
			if epoch, at := c.epochAndTime(); epoch <= seen || at != ahead.UnixNano() {
				t.Errorf("epoch %v follows %v, and time %v follows %v", epoch, seen, time.Unix(0, at), ahead)
			}
		})
	}
}

// The largest margin must leave a cluster that an empty node can join, because a node ignores ballots far above its own.
func TestLargestEpochMargin(t *testing.T) {
	testlong.Slow(t)
	for mode, most := range map[paxos.Mode]int{paxos.ModeMulti: 262144, paxos.ModeFast: 2048} {
		t.Run(mode.String(), func(t *testing.T) {
			c := newCluster(t, 3, true, func(c *Config) { c.Mode = mode })
			b := c.backUp("before")
			c.stopAll()
			for id := range c.Members {
				rc := RefoundConfig{Dir: c.dirOf(id), Node: id, Members: c.Members, EpochMargin: most + 1}
				if _, err := PlanRestore(rc, b.groups, b.files); err == nil {
					t.Fatalf("mode %v accepts a margin of %d", mode, rc.EpochMargin)
				}
				rc.EpochMargin = most
				p, err := PlanRestore(rc, b.groups, b.files)
				if err == nil {
					err = errors.Join(os.RemoveAll(rc.Dir), p.Write(), p.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			c.startAll()
			c.commit("after")
			c.waitConfirmed()
			c.Stop(3)
			os.RemoveAll(c.dirOf(3))
			c.config = func(c *Config) { c.Mode, c.Rejoin = mode, true }
			c.Start(3)
			c.commit("last")
			c.equal(1)
		})
	}
}

// A leader's wrong clock stops the replicated time. Every node must report that, and ResetTime must repair it for good.
func TestResetTime(t *testing.T) { withBothStores(t, testResetTime) }

func testResetTime(t *testing.T, store func(*Config)) {
	var log lines
	c := newCluster(t, 3, false, func(c *Config) {
		tellingTime(store)(c)
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	})
	c.jumpTime(time.Now().AddDate(14, 0, 0))
	reported := func(want bool) {
		t.Helper()
		c.equal(1)
		for id, n := range c.Nodes {
			if ahead := n.Group(1).Status().TimeAheadNanos; ahead > 0 != want {
				t.Errorf("node %d reports that the time is %v ahead", id, time.Duration(ahead))
			}
		}
	}
	reported(true)
	eventually(t, "every node logs it", func() bool { return log.with("the replicated time is ahead") == 3 })
	time.Sleep(time.Second) // the nodes learn each other's builds
	if err := c.followers(c.leader())[0].Group(1).ResetTime(t.Context()); !errors.Is(err, ErrNotLeader) {
		t.Errorf("on a follower: %v", err)
	}
	if err := c.leader().Group(1).ResetTime(t.Context()); err != nil {
		t.Fatal(err)
	}
	reported(false)
	c.stopAll()
	c.startAll()
	before := time.Now().UnixNano()
	if _, at := c.epochAndTime(); at < before || at > time.Now().UnixNano() {
		t.Errorf("the time is %v at %v", time.Unix(0, at), time.Now())
	}
}

// A member that has not shown its build might ignore a reset, and its state would then differ.
func TestResetTimeNeedsEveryMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, false, func(c *Config) {
			tellingTime(func(*Config) {})(c)
			c.Members = map[wire.NodeID]string{1: c.Members[1], 2: c.Members[2], 3: "silent:1"}
		})
		c.propose("a")
		time.Sleep(time.Minute)
		if err := c.leader().Group(1).ResetTime(t.Context()); !errors.Is(err, ErrNotUpgraded) {
			t.Error(err)
		}
	})
}
