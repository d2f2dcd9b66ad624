package diskkv

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// A page that is read in the background must equal the one that Query returned when it began, whatever is written and
// committed before and while it is read. Commits are rare enough for the write buffer to hold more keys than a page.
func TestPagesInTheBackground(t *testing.T) {
	t.Parallel()
	disk := storeOn(vfs.Default)
	must(disk.Open(t.TempDir()))
	defer disk.Close()
	for name, m := range map[string]engine.StateMachine{"memory": kv.New().Concurrent(), "disk": disk} {
		r, c, s := rand.New(rand.NewPCG(1, 2)), m.(engine.ConcurrentQuerier), wire.Slot(0)
		write := func() {
			cmds := [][]byte{upgrade}
			for range 150 {
				cmds = append(cmds, randomCommand(r, 3), kv.AppendPut(nil, randomKey(r), fmt.Append(nil, r.IntN(99))))
			}
			s++
			if apply(m, s, cmds...); name == "disk" && s%5 == 0 {
				must(disk.Commit(fmt.Sprint(s)))
			}
		}
		for i := range 100 {
			prefix, from := fmt.Append(nil, 1+r.IntN(8))[:r.IntN(2)], append(randomKey(r), '0')
			if len(prefix) > 0 {
				from = append(bytes.Clone(prefix), '1')
			}
			req := [][]byte{kv.AppendQueryRange(nil, prefix, from, 129), kv.AppendQueryLive(nil, prefix, from, 129, 0),
				kv.AppendQueryLive(nil, prefix, from, 0, 1000)}[i%3]
			if c.QueryConcurrency(req) == 0 {
				t.Fatalf("%s: query %q does not run in the background", name, req)
			}
			want, finish, got := must(m.Query(nil, req)), c.BeginQuery(req), make(chan []byte)
			write()
			go func() { got <- must(finish(nil)) }()
			write()
			if got := <-got; !bytes.Equal(got, want) {
				t.Fatalf("%s, slot %d, query %q: page %q, want %q", name, s, req, got, want)
			}
		}
		for _, req := range [][]byte{nil, kv.AppendQueryGet(nil, []byte("1")), kv.AppendQueryLive(nil, nil, nil, 128, 0),
			kv.AppendQueryLive(nil, []byte("lock/"), nil, 128, 0), kv.AppendQueryLive(nil, nil, nil, 0, 0)[:2]} {
			if c.QueryConcurrency(req) != 0 {
				t.Errorf("%s: query %q runs in the background", name, req)
			}
		}
	}
	if _, ok := any(kv.New()).(engine.ConcurrentQuerier); ok {
		t.Error("a type that embeds kv.KV would have its Query method bypassed")
	}
}
