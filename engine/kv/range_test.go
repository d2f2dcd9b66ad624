package kv

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A range query could miss keys that were created since the last one, or sort a large store in one go. The test scans
// between writes, compares with a sorted list, and counts the steps of the first scan.
func TestRangeInKeyOrder(t *testing.T) {
	m, rng := New(), rand.New(rand.NewPCG(1, 2))
	var want [][]byte
	for round, n := range []int{2*orderStep + 5, 700, 1} {
		var cmds [][]byte
		for _, i := range rng.Perm(n) {
			k := key(3*i + round)
			want, cmds = append(want, k), append(cmds, AppendPut(nil, k, k))
		}
		apply(t, m, wire.Slot(round+1), batch(t, block(1, 1, cmds...)))
		slices.SortFunc(want, bytes.Compare)
		for _, q := range []struct{ prefix, from string }{{"", ""}, {"key-001", ""}, {"key-00", "key-0015"}, {"x", ""}} {
			var got [][]byte
			steps := 0
			for page := (RangePage{More: true, Next: []byte(q.from)}); page.More; {
				p, err := m.Query(nil, AppendQueryRange(nil, []byte(q.prefix), page.Next, 1000))
				if err != nil {
					t.Fatal(err)
				}
				if page, err = DecodeRangePage(p); err != nil || len(page.Rows) > 1000 {
					t.Fatalf("%d rows, %v", len(page.Rows), err)
				}
				if len(page.Rows) == 0 && page.More {
					steps++
				}
				for _, r := range page.Rows {
					got = append(got, r.Value)
				}
			}
			if q.prefix == "" && steps != n/orderStep {
				t.Errorf("%d new keys took %d empty pages", n, steps)
			}
			if !slices.EqualFunc(got, slices.DeleteFunc(slices.Clone(want), func(k []byte) bool {
				return !bytes.HasPrefix(k, []byte(q.prefix)) || string(k) < q.from
			}), bytes.Equal) {
				t.Errorf("round %d, %+v: the %d keys are not the expected ones", round, q, len(got))
			}
		}
	}
}
