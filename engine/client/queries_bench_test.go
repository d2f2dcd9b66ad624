package client_test

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// BenchmarkReads measures the CPU time per read, summed over three nodes and the client. It varies the number of
// queries per request.
func BenchmarkReads(b *testing.B) {
	c := newClusterWith(b, 3, false, func(cfg *engine.Config) {
		cfg.Lease = 100 * time.Millisecond
		cfg.SnapshotBytes, cfg.RetainBytes, cfg.SegmentBytes = 64<<20, 64<<20, 64<<20
	})
	cl := c.dial()
	const keys = 100_000
	reqs := make([][]byte, keys)
	for at := 0; at < keys; {
		blk := cl.NewBlock()
		for ; at < keys && blk.Add(kv.AppendPut(nil, queryKey(at), make([]byte, 16))); at++ {
		}
		done := make(chan error)
		if err := cl.Submit(blk, client.BlockDoneFunc(func(r *client.BlockResult) { done <- r.Err })); err != nil {
			b.Fatal(err)
		}
		if err := <-done; err != nil {
			b.Fatal(err)
		}
	}
	for i := range reqs {
		reqs[i] = kv.AppendQueryGet(nil, queryKey(i))
	}
	for name, mode := range map[string]wire.QueryMode{"quorum": wire.QueryLinearizable, "lease": wire.QueryLease} {
		for _, size := range []int{256, 4096} {
			b.Run(fmt.Sprintf("%s/%d", name, size), func(b *testing.B) {
				readers := make(chan *benchReader, 8)
				for range cap(readers) {
					readers <- &benchReader{free: readers}
				}
				before := cpu()
				b.ResetTimer()
				for n := 0; n < b.N; n += size {
					r := <-readers
					list := cl.NewQueries(mode)
					for range size {
						list.Add(reqs[rand.IntN(keys)])
					}
					if err := cl.Ask(list, r); err != nil {
						b.Fatal(err)
					}
				}
				for range cap(readers) {
					<-readers
				}
				b.ReportMetric(float64(cpu()-before)/float64(b.N), "cpu-ns/op")
			})
		}
	}
}

type benchReader struct{ free chan *benchReader }

func (r *benchReader) QueriesDone(res *client.QueriesResult) {
	for {
		if one, ok := res.Next(); !ok {
			break
		} else if one.Err != nil {
			panic(one.Err)
		}
	}
	r.free <- r
}

func cpu() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
