package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/internal/test/testrelease"
	"github.com/paxbench/paxbench/wire"
)

// Stores on disk delete, expire and compact keys all through an upgrade from v0.8.0, and a rollback of one node. A replica
// that sized a step differently, or misread the other build's tables, would get another hash, which the audit finds.
func TestUpgradeDuringCleanup(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	c := &upgradeCluster{founders(t, 3, 3), testrelease.Build(t, "a479e057"),
		[]string{"--store", "disk", "--snapshot-bytes", "262144"}}
	l := c.bootstrapOld()
	for l.count() < 200 {
		l.goesOn(t)
	}
	l.stop() // the audit expects new keys to have version 1, which a compaction ends; a counter takes over
	l.done.Wait()
	addrs := []string{c.addrs[1], c.addrs[2], c.addrs[3]}
	raw := dialRaw(t, addrs...)
	store, err := kvclient.Dial(t.Context(), client.Config{Cluster: 7, Addrs: addrs, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	const keys = 4608 // more than the largest step
	round := func() {
		var puts [][]byte
		for i := range keys {
			puts = append(puts, kv.AppendPut(nil, fmt.Append(nil, "deleted/", i), nil),
				kv.AppendPutIf(nil, fmt.Append(nil, "expiring/", i), nil, kv.PutOptions{TTL: time.Millisecond}))
			if len(puts) == kv.MultiMax {
				raw.status(kv.AppendMulti(nil, nil, puts, nil))
				puts = nil
			}
		}
		if n, err := store.DeletePrefix(t.Context(), "deleted/"); n != keys || err != nil {
			t.Errorf("deleted %d keys: %v", n, err)
		}
		if n, err := store.Compact(t.Context()); n < keys || err != nil {
			t.Errorf("purged %d keys: %v", n, err)
		}
	}
	var rounds atomic.Int64
	var over atomic.Bool
	var running sync.WaitGroup
	stop := func() {
		over.Store(true)
		running.Wait()
	}
	defer stop()
	running.Go(func() {
		for ; !over.Load(); rounds.Add(1) {
			round()
		}
	})
	running.Go(func() {
		for want := int64(1); !over.Load(); want++ {
			if sum, err := store.Add(t.Context(), "counter", 1); sum != want || err != nil {
				t.Errorf("the counter is %d after %d increments: %v", sum, want, err)
				return
			}
		}
	})
	swap := func(binary string, id wire.NodeID) {
		c.swap(binary, id)
		before := rounds.Load()
		testcluster.Eventually(t, "the cleanup goes on", func() bool { return rounds.Load() > before })
	}
	swap(program, 1)
	swap(program, 2)
	swap(c.old, 1)
	swap(program, 3)
	swap(program, 1)
	raw.await("the level has risen", func(s kv.Stats) bool { return s.Level >= feature.SizedSteps })
	stop()
	round()
	raw.await("the keys have expired", func(s kv.Stats) bool { return s.Expiring == 0 })
	c.audit(l, 1, 2, 3)
	c.kill(3)
	c.oldRefuses("this build supports level 5", c.args(3)...)
}
