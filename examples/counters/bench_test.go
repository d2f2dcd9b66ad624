package main

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/engine/workload"
)

// visits adds to 100 counters and reads them. TestMain offers it to paxbench --workload too.
var visits = workload.Workload{
	Configure: func(c *engine.Config) { c.NewStateMachine = config.NewStateMachine },
	SetUp: func(ctx context.Context, groups []workload.Group) (err error) {
		for i := 0; i < 100 && err == nil; i++ {
			_, err = groups[0].Do(ctx, fmt.Appendf(nil, "add 24h page%d", i))
		}
		return err
	},
	Next: func(c *workload.Client, op *workload.Op) {
		op.Group = 1
		op.Read = c.Rand.IntN(2) == 0
		if !op.Read {
			op.Request = append(op.Request, "add 24h "...)
		}
		op.Request = fmt.Appendf(op.Request, "page%d", c.Rand.IntN(100))
	},
	Check: func(_ *workload.Op, result []byte) error {
		if n, _ := strconv.Atoi(string(result)); n < 1 {
			return fmt.Errorf("the count is %q", result)
		}
		return nil
	},
}

func BenchmarkVisits(b *testing.B) {
	const nodes, callers = 3, 64
	enginetest.BenchmarkWorkload(b, nodes, callers, visits)
}
