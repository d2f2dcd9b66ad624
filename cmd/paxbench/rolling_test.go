package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// loadAt starts an open-loop load of rate writes per second, which runs until audit stops it. After 20 seconds the rate
// drops to a twentieth. Otherwise, on a slow machine, the log could grow faster than a node can catch up.
func (c *memberCluster) loadAt(rate float64) *ledger {
	c.t.Helper()
	cl, err := client.Dial(c.t.Context(), client.Config{Addrs: slices.Collect(maps.Values(c.addrs)), Cluster: 7,
		TLS: c.clientTLS(), Timeout: time.Minute})
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	l := &ledger{stop: cancel}
	l.done.Go(func() {
		for n, began := 0, time.Now(); ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
			seconds := time.Since(began).Seconds()
			for due := int((min(seconds, 20) + max(seconds-20, 0)/20) * rate); n < due; n++ {
				key := fmt.Sprint(n)
				l.done.Add(1)
				done := client.DoneFunc(func(r *client.Result) {
					l.record(key, r.Err)
					l.done.Done()
				})
				if err := cl.Go(kv.AppendPut(nil, []byte(key), []byte("of "+key+".")), done); err != nil {
					done(&client.Result{Err: err})
				}
			}
		}
	})
	c.t.Cleanup(func() { cl.Close() })
	return l
}

// TestRollingRestartAndReplacement follows the documented procedures for a rolling restart and a rolling replacement
// under load. The cluster must keep running and apply every acknowledged write exactly once. A final restart shows that
// the new nodes do not depend on the initial members. Gaps between acknowledgements depend on the machine, so they are
// only logged.
//
// The test is not parallel, because its open-loop load would starve other tests.
func TestRollingRestartAndReplacement(t *testing.T) {
	testutil.Long(t)
	c := founders(t, 6, 3)
	c.certs = t.TempDir()
	if code, _, errs := spawn(t, "cert", "--dir", c.certs, "--nodes", "6"); code != exitOK {
		t.Fatalf("cert: exit %d\n%s", code, errs)
	}
	// This does not use c.start, which retains very little log. On a slow machine, the log could then be trimmed faster
	// than a node catches up.
	start := func(id wire.NodeID) {
		args := append(c.as(fmt.Sprintf("node-%d", id)), "--start", "auto", "--http", "127.0.0.1:0")
		if id > 3 {
			args = append(args, "--join")
		}
		c.servers[id] = startServer(t, serveArgs(int(id), c.dirs[id], c.peers[id], args...)...)
	}
	members := []wire.NodeID{1, 2, 3}
	ready := func() {
		for _, id := range members {
			getUntil(t, c.servers[id].ready.HTTP, "/readyz", http.StatusOK)
		}
	}
	for _, id := range members {
		start(id)
	}
	ready()

	l := c.loadAt(5000)
	l.goesOn(t)
	roll := func(name string, step func(wire.NodeID)) {
		l.mu.Lock()
		began, before := time.Now(), len(l.acked)
		l.gap = 0
		l.mu.Unlock()
		order := slices.Clone(members)
		if i := slices.Index(order, c.waitLeader().Leader); i >= 0 {
			order[i], order[2] = order[2], order[i] // handle the leader last
		}
		for _, id := range order {
			step(id)
			ready()
			l.goesOn(t)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		took, acked := time.Since(began).Seconds(), len(l.acked)-before
		t.Logf("%s of nodes %v: %d writes in %.1f s, %.0f a second; longest gap %v", name, order, acked, took,
			float64(acked)/took, l.gap.Round(time.Millisecond))
	}
	restart := func(id wire.NodeID) {
		c.servers[id].end(t)
		start(id)
	}
	replace := func(old wire.NodeID) {
		id := slices.Max(members) + 1
		members = append(members, id)
		c.peers[id] = c.format(members...)
		start(id)
		c.change(fmt.Sprint(members), "add", fmt.Sprintf("%d=%s", id, c.addrs[id]))
		ready()
		if c.waitLeader().Leader == old {
			// On a slow machine another node may win the election. Removing the old node is still safe, and
			// TestTransfer covers the command, so a failure is only logged.
			if code, _, errs := c.admin("transfer", "--to", fmt.Sprint(id)); code != exitOK {
				t.Logf("transfer: exit %d\n%s", code, errs)
			}
		}
		members = slices.DeleteFunc(members, func(m wire.NodeID) bool { return m == old })
		c.change(fmt.Sprint(members), "remove", fmt.Sprint(old))
		c.servers[old].end(t)
	}
	roll("restart", restart)
	roll("replacement", replace)
	roll("restart", restart)
	c.audit(l, 4, 5, 6)
}
