package duty

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/measure"
)

// CPUWorkOf returns the function that CPUWatch.Run needs to count a node's work.
func CPUWorkOf(n *Node, disk *measure.Log) func() CPUWork {
	return func() CPUWork {
		w := CPUWork{LogWrites: disk.Writes.Load(), CPU: time.Duration(measure.CPUNanos())}
		for _, g := range n.Groups {
			w.Commands += g.Loop.Count.Commands.Load()
		}
		return w
	}
}
