package load

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// virtualGroups runs a load in virtual time, with one fake cluster for each group.
func virtualGroups(t *testing.T, c Config, groups []*fakeCluster) (out *Result) {
	t.Helper()
	c.SM, c.Groups, c.timers, c.Workers = groups[0].sm, len(groups), true, 2
	c.Interval = cmp.Or(c.Interval, time.Second)
	c = c.withDefaults()
	var targets []Target
	for range c.Clients {
		for _, g := range groups {
			targets = append(targets, g.targets(1)...)
		}
	}
	out, err := Run(context.Background(), c, targets)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func fakeGroups(sm SM, n int) (groups []*fakeCluster) {
	for range n {
		groups = append(groups, newFakeCluster(sm, time.Millisecond))
	}
	return groups
}

// auditGroups audits the state of the fakes against the ledger.
func auditGroups(t *testing.T, l *Ledger, groups []*fakeCluster) *Findings {
	t.Helper()
	f, err := l.AuditGroups(len(groups),
		func(g wire.GroupID, _ []byte) ([]byte, error) { return groups[g-1].scan(), nil })
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// TestGroups checks that each command goes to its key's group, that the audit keeps groups apart even though their
// session and slot numbers overlap, and that it detects data lost by a single group.
func TestGroups(t *testing.T) {
	testutil.Slow(t)
	for _, c := range []Config{
		{Clients: 3, Inflight: 40, Ops: 20_000, Seed: 1, Keys: 100},
		{Clients: 3, Inflight: 40, Ops: 20_000, Seed: 1, Keys: 100, API: APICall},
		{Clients: 3, Rate: 20_000, Duration: time.Second, Seed: 1, Keys: 100, Reads: 0.1},
	} {
		for _, sm := range []SM{KV, Null} {
			if sm == Null && c.Reads > 0 {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				groups := fakeGroups(sm, 5)
				for i, g := range groups {
					flaky(uint64(i))(g)
				}
				r := virtualGroups(t, c, groups)
				if f := auditGroups(t, r.Ledger, groups); !f.OK() || !f.Complete || f.Acked == 0 || f.Unknown == 0 {
					t.Errorf("%v: %+v", sm, f)
				}
				for i, g := range groups {
					if len(g.blocks) == 0 {
						t.Errorf("%v: group %d has nothing", sm, i+1)
					}
					for name := range g.rows {
						if want := kv.GroupOf([]byte(name), len(groups)); int(want) != i+1 {
							t.Errorf("key %s is in group %d, want %d", name, i+1, want)
						}
					}
				}
				groups[3].rows, groups[3].sessions = nil, nil
				if f := auditGroups(t, r.Ledger, groups); f.Lost == 0 {
					t.Errorf("%v: the audit misses what group 4 has lost: %+v", sm, f)
				}
				groups[3] = groups[2]
				if f := auditGroups(t, r.Ledger, groups); sm == KV && f.Wrong == 0 {
					t.Errorf("the audit accepted group 3's keys in group 4: %+v", f)
				}
			})
		}
	}
}

// TestGroupsKeepTheirBlocks checks that blocks stay large with several groups. They would shrink to single commands if
// each group's completions were immediately replaced by commands spread over all groups.
func TestGroupsKeepTheirBlocks(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		groups := fakeGroups(KV, 8)
		for i, g := range groups {
			g.latency += time.Duration(i) * 100 * time.Microsecond // make the groups reply at different times
		}
		virtualGroups(t, Config{Clients: 1, Inflight: 1024, Duration: time.Second}, groups)
		for i, g := range groups {
			slices.Sort(g.blocks)
			if median := g.blocks[len(g.blocks)/2]; median < 1024/4/8/2 {
				t.Errorf("group %d: blocks of %d commands", i+1, median)
			}
		}
	})
}

// TestGroupWithoutLeaderHoldsUpNoOther checks that an open loop keeps sending to the other groups while one group is
// stalled.
func TestGroupWithoutLeaderHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		groups := fakeGroups(KV, 4)
		groups[0].stalled = [][2]time.Duration{{time.Second, 1300 * time.Millisecond}}
		r := virtualGroups(t, Config{Clients: 2, Rate: 5000, Duration: 3 * time.Second}, groups)
		if lag := time.Duration(r.Lag.Max()); lag > time.Millisecond {
			t.Errorf("operations were held back for up to %v", lag)
		}
		if p90, most := time.Duration(r.Response.ValueAtQuantile(90)),
			time.Duration(r.Response.Max()); p90 > 2*time.Millisecond || most < 290*time.Millisecond {
			t.Errorf("response p90 %v, max %v", p90, most)
		}
	})
}
