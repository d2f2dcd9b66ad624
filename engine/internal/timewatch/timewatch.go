// Package timewatch reports a replicated time that is ahead of the node's clock.
package timewatch

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/duty"
)

// aheadMin is how far the replicated time may be ahead of a node's clock before the node reports it.
const aheadMin = time.Minute

// Ahead returns how far the latest replicated time of any group is ahead of this node's clock, or 0 if that is less
// than aheadMin.
func Ahead(n *duty.Node) time.Duration {
	var latest int64
	for _, g := range n.Groups {
		latest = max(latest, g.Applier.Time())
	}
	if ahead := time.Duration(latest - n.WallTime()); ahead >= aheadMin {
		return ahead
	}
	return 0
}

// Run logs when the replicated time gets ahead of this node's clock. It returns at once if no group has a time.
func Run(n *duty.Node) {
	if !slices.ContainsFunc(n.Groups, func(g *duty.Group) bool { return g.Applier.Clocked() }) {
		return
	}
	warned := false
	for running := true; running; running = n.Sleep(time.Second) {
		ahead := Ahead(n)
		if ahead > 0 && !warned {
			n.Log.Warn("the replicated time is ahead of this node's clock, and does not advance until a leader's clock "+
				"reaches it: correct the clock that is wrong and, if it was a leader's, call Group.ResetTime",
				"ahead", ahead.Round(time.Second))
		}
		warned = ahead > 0
	}
}
