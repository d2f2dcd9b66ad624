package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
)

// Callee is a replica with blocking calls, which any number of goroutines may make at once.
type Callee interface {
	// Do executes the single command in op, and returns once it is durable on a quorum and applied on this replica.
	Do(ctx context.Context, op *Op) error

	// Read answers the query in op.Payload with Machine.Query, and stores the answer in op.Buffer. The answer must
	// reflect every command that was acknowledged before the call. Read proposes nothing.
	Read(ctx context.Context, op *Op) error
}

// callers runs a closed loop in which each operation has a goroutine of its own, and makes one blocking call at a time.
// A caller records its latencies only at the end, because a shared lock would slow the engines that use several cores.
func (g *load) callers(c Callee) {
	var mu sync.Mutex // guards the results in g
	var all sync.WaitGroup
	for i := range g.ops {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), g.Length+drainLimit)
			defer cancel()
			o := &g.ops[i]
			o.Caller, o.inbox = i, &inbox{wake: make(chan struct{}, 1)}
			var reads, applied uint64 // applied is the number of commands that this caller knows to be applied
			times := []int64{Now()}   // each call begins when the previous one ends
			// Each caller has its own range of numbers, and begins at another key.
			for n := g.number + uint64(i)*(1<<32+1); o.err == nil && times[len(times)-1] < g.end; n++ {
				if number(o, n); n%10 >= uint64(g.Reads) {
					applied, o.err = applied+1, c.Do(ctx, o)
				} else if reads, o.err = reads+1, c.Read(ctx, o); o.err == nil {
					applied, o.err = checkAnswer(o, applied)
				}
				times = append(times, Now())
			}
			mu.Lock()
			defer mu.Unlock()
			g.result.Reads += reads
			for at := len(times) - 1; at > 0; at, o.err = at-1, nil { // only the last call can have failed
				o.sent, o.done = times[at-1], times[at]
				g.record(o)
			}
		})
	}
	all.Wait()
}

// checkAnswer returns the number of applied commands in the answer to a query. It returns an error if that number is
// below least, or if the value belongs to another key.
func checkAnswer(o *Op, least uint64) (uint64, error) {
	count, ok := bytes.CutPrefix(o.Buffer, values[keyOf(o.Payload)])
	if !ok || len(count) != 8 || binary.LittleEndian.Uint64(count) < least {
		return 0, fmt.Errorf("peer: wrong answer %q to a query for key %d after %d commands", o.Buffer, keyOf(o.Payload), least)
	}
	return binary.LittleEndian.Uint64(count), nil
}
