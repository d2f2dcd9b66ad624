package main

import (
	"context"
	"fmt"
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
			_, err = add.Do(ctx, groups[0], increment{fmt.Sprint("page", i), "24h"})
		}
		return err
	},
	Next: func(c *workload.Client, op *workload.Op) {
		op.Group = 1
		op.Read = c.Rand.IntN(2) == 0
		if page := fmt.Sprint("page", c.Rand.IntN(100)); op.Read {
			op.Request, _ = count.Append(op.Request, page)
		} else {
			op.Request, _ = add.Append(op.Request, increment{page, "24h"})
		}
	},
	Check: func(_ *workload.Op, result []byte) error {
		if n, err := count.Decode(result); n < 1 {
			return fmt.Errorf("the count is %d: %v", n, err)
		}
		return nil
	},
}

func BenchmarkVisits(b *testing.B) {
	const nodes, callers = 3, 64
	enginetest.BenchmarkWorkload(b, nodes, callers, visits)
}
