package apply

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/wire"
)

// TestResultsKeptAreEqualInLittleMemory applies the same commands with and without a size limit on the Replies buffer,
// and checks that the session tables end up equal. If they differed, two replicas could answer the same retry
// differently.
func TestResultsKeptAreEqualInLittleMemory(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	small := func() *Applier {
		a := &Applier{replies: new(results.Buffer),
			sessions: session.New(session.Limits{Replies: 1000, AllReplies: 4000})}
		for id := range wire.SessionID(6) {
			a.sessions.Open(id + 1)
		}
		return a
	}
	run := func(a *Applier, b wire.Batch, sizes []int) {
		a.run.blocks = a.run.blocks[:0]
		it := b.Blocks()
		for i := 0; ; i++ {
			blk, ok := it.Next()
			if !ok {
				break
			}
			if blk.Session() != 0 {
				a.sessions.Admit(blk, 1, i)
			}
			a.run.blocks = append(a.run.blocks, runBlock{blk.Session(), blk.First()})
		}
		a.replies.Reset(b)
		for i, n := range sizes {
			if n == 0 {
				a.replies.AppendEmpty(1)
				continue
			}
			a.replies.Append(bytes.Repeat([]byte{byte(i)}, n))
		}
		a.replies.Finish(1)
		for i, rb := range a.run.blocks {
			if rb.session != 0 && i >= a.replies.Evicted {
				a.remember(i)
			}
		}
	}
	encode := func(a *Applier) []byte {
		v := a.sessions.View()
		defer v.Release()
		var w bytes.Buffer
		if err := v.Encode(&w); err != nil {
			t.Fatal(err)
		}
		return w.Bytes()
	}
	early := 0
	for range 300 {
		plain, bound := small(), small()
		bound.replies.Keeper, bound.replies.Max = bound, 1500
		for slot := range 4 {
			var p []byte
			var sizes []int
			total := 0
			blocks := 1 + r.IntN(12)
			for i := range blocks {
				count := 1 + r.IntN(4)
				p = wire.AppendBlockHeader(p, wire.SessionID(r.IntN(7)), wire.Seq(1+1000*slot+10*i), 0, count, 2*count)
				for range count {
					p = wire.AppendCommand(p, []byte("x"))
					// The sizes cluster around the per-session limit, which must be enforced to the byte.
					sizes = append(sizes, []int{0, 1, 127, 128, 300, 498, 499, 997, 998, 999, 3000}[r.IntN(11)])
				}
				total += count
			}
			b := wire.Run(p, blocks, total)
			run(plain, b, sizes)
			run(bound, b, sizes)
			early += bound.replies.Evicted
			if cap := len(bound.replies.Bytes); cap > 1500+1000 {
				t.Fatalf("%d bytes of results are held, %d are allowed", cap, 2500)
			}
			if !bytes.Equal(encode(plain), encode(bound)) {
				t.Fatalf("after a run of %d blocks with results of %v bytes the sessions differ", blocks, sizes)
			}
		}
		plain.sessions.Release()
		bound.sessions.Release()
	}
	if early == 0 {
		t.Error("no results were evicted early, so the test checked nothing")
	}
}
