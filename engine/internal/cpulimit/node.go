package cpulimit

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/measure"
)

// WorkOf returns the function that Watch.Run needs to count a node's work.
func WorkOf(n *duty.Node, disk *measure.Log) func() Work {
	return func() Work {
		w := Work{LogWrites: disk.Writes.Load(), CPU: time.Duration(measure.CPUNanos())}
		for _, g := range n.Groups {
			w.Commands += g.Loop.Count.Commands.Load()
		}
		return w
	}
}
