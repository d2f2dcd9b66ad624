package kv_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// A key could stay for ever on an idle cluster, or expire early when another node takes over. The cluster could also keep
// writing after the last such key has gone. The time to live is the cluster's first request.
func TestKeysExpireInACluster(t *testing.T) {
	testutil.Slow(t)
	for _, mode := range []paxos.Mode{paxos.ModeMulti, paxos.ModeBasic, paxos.ModeFast} {
		synctest.Test(t, func(t *testing.T) {
			c := enginetest.New(t, 3, func(c *engine.Config) {
				c.Mode, c.NewStateMachine = mode, func(wire.GroupID) engine.StateMachine { return kv.New() }
			})
			const ttl = 3 * time.Second
			k, start := []byte("k"), time.Now()
			if p := c.Do(kv.AppendPutIf(nil, k, k, kv.PutOptions{TTL: ttl})); kv.Status(p[0]) != kv.StatusOK {
				t.Fatalf("mode %v: %v", mode, kv.Status(p[0]))
			}
			time.Sleep(time.Second)
			crashed := wire.NodeID(1)
			if mode == paxos.ModeMulti {
				crashed = c.Leader()
			}
			c.Crash(crashed)
			c.Restart(crashed)
			for kv.Status(c.Read(kv.AppendQueryGet(nil, k))[0]) == kv.StatusOK && time.Since(start) < time.Minute {
				time.Sleep(10 * time.Millisecond)
			}
			if took := time.Since(start); took < ttl || took > 2*ttl {
				t.Errorf("mode %v: the key expires after %v", mode, took)
			}
			time.Sleep(time.Second)
			before := string(c.Read(kv.AppendQueryDigest(nil)))
			if time.Sleep(2 * time.Second); string(c.Read(kv.AppendQueryDigest(nil))) != before {
				t.Errorf("mode %v: the idle cluster keeps writing", mode)
			}
		})
	}
}

// Only a leader may raise the level, and a store on disk must remember it and its deadlines when it restarts.
func TestLevelOnDisk(t *testing.T) {
	testutil.Long(t)
	c := enginetest.New(t, 1, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return diskkv.New() }
	})
	if err := c.Node(1).Group(1).ProposeBlock(wire.GetCopy(wire.Directive{Kind: wire.DirectiveLevels, Arg: 1}.Append(nil)), nil); !errors.Is(err, engine.ErrInvalid) {
		t.Errorf("a client's level block: %v", err)
	}
	c.Do(kv.AppendPutIf(nil, []byte("k"), nil, kv.PutOptions{TTL: time.Second}))
	if err := c.Node(1).Group(1).Barrier(t.Context()); err != nil { // commits the store
		t.Fatal(err)
	}
	c.Crash(1)
	c.Restart(1)
	testcluster.Eventually(t, "the key expires", func() bool {
		s, _ := kv.DecodeStats(c.Read(kv.AppendQueryStats(nil)))
		return s.Upgraded && s.Deleted == 1
	})
}
