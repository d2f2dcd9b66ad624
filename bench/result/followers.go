package result

import (
	"fmt"
	"slices"
	"time"
)

// A follower has fallen behind if it lacks this share of the commands, and they took this long to commit.
const (
	behindShare = 0.05
	behindMin   = 500 * time.Millisecond
)

// laggard returns the healthy node that executed the fewest commands, and its share of them, if it fell behind.
func (r *Result) laggard() (slowest *Node, share float64) {
	var most uint64
	for i := range r.Nodes {
		n := &r.Nodes[i]
		hit := slices.ContainsFunc(r.Faults, func(f Fault) bool { return slices.Contains(f.Nodes, n.Node) })
		watched := float64(n.Activity.Elapsed) >= (1-behindShare)*float64(r.Throughput.Window)
		if hit || n.Auxiliary || n.Restarts > 0 || !watched {
			continue
		}
		if n.Activity.Batches > 0 { // a follower that catches up executes more than was committed
			most = max(most, n.Commands)
		}
		if slowest == nil || n.Commands < slowest.Commands {
			slowest = n
		}
	}
	if most == 0 {
		return nil, 0
	}
	share = float64(slowest.Commands) / float64(most)
	if 1-share < max(behindShare, float64(behindMin)/float64(r.nodeSpan())) {
		return nil, 0
	}
	return slowest, share
}

// withFollower adds a follower that fell behind to the cause b. No operation waits for it, so no stage shows it.
func (d *diagnosis) withFollower(b Bottleneck) Bottleneck {
	n, share := d.r.laggard()
	if n == nil {
		return b
	}
	if b = withoutRoom(b); b.Setting == "" {
		b.Limit = LimitFollower
	}
	a := &n.Activity
	_, applier := longestCall(a.Applier)
	b.Text += fmt.Sprintf("; the whole cluster does not sustain this rate: node %d fell behind and executed only %s of the "+
		"commands, with its state machine busy %s of the time and its log %s", n.Node, wholePercent(share),
		shareOf(applier, a.Elapsed), shareOf(a.Log, a.Elapsed))
	return b
}
