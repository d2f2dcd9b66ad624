package engine

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/test/fake"
)

// BenchmarkRead measures blocking reads on the leader. The three nodes run in this process and use TCP, and cpu-ns/op is
// the CPU time of all of them. Each caller has a context with a deadline, as a request handler does.
func BenchmarkRead(b *testing.B) {
	c := newCluster(b, 3, true, func(c *Config) {
		c.NewStateMachine = fake.NewNull
		c.Tick = 0
		c.ElectionTicks = 100
	})
	g, req := c.Leader().Group(1), make([]byte, 16)
	cpuNanos := func() int64 {
		var u syscall.Rusage
		c.Must(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return u.Utime.Nano() + u.Stime.Nano()
	}
	for _, callers := range []int{1, 16, 256} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			b.ReportAllocs()
			before, frames := cpuNanos(), g.node.net.Stats().FramesSent
			fake.InParallel(callers, func(caller int) {
				ctx, cancel := context.WithTimeout(b.Context(), time.Hour)
				defer cancel()
				for i := caller; i < b.N; i += callers {
					if _, err := g.Read(ctx, req); err != nil {
						b.Error(err)
						return
					}
				}
			})
			b.ReportMetric(float64(cpuNanos()-before)/float64(b.N), "cpu-ns/op")
			b.ReportMetric(float64(b.N)/float64(g.node.net.Stats().FramesSent-frames), "reads/frame")
		})
	}
}
