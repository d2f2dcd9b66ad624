package client

import "github.com/paxbench/paxbench/wire"

// slowQueries keeps the queries that a node runs in the background from delaying each other and the quick ones.
//
// A node answers a block in order, and only its state machine knows which queries are slow. The client therefore asks it
// to skip those, and sends each of them again on its own. They have their own queue and limit, so that they cannot fill
// the pipeline.
type slowQueries struct {
	asks     []*query // the skipped queries that wait to be sent again
	known    int      // how many are in flight again
	possible int      // blocks in flight that the node may run in the background, including the known ones
}

// skipsSlow reports whether the node should skip the slow queries of q. While half of the pipeline is free, a single query
// delays no other, and is spared the second round trip. mu must be held.
func (c *Client) skipsSlow(q *query) bool {
	if !c.link.slowQueries || q.slow || len(q.body) > wire.BlockBytesMax { // only a Query frame holds more
		return false
	}
	return q.count > 1 || c.asked >= c.askLimit/2
}

// requeueSkipped moves the callbacks of the queries that the answers skip to new blocks, and returns their number. mu
// must be held.
func (c *Client) requeueSkipped(q *query, a *wire.Answers) (skipped int) {
	reqs, answers := wire.Questions(q.body, q.count), a.Iter()
	for i := range a.Count {
		req, _ := reqs.Next()
		if status, _, _ := answers.Next(); status != wire.StatusBusy {
			continue
		}
		c.separateCallbacks(q)
		one := c.singleQuery(q, i, req)
		one.slow = true
		c.slow.asks = append(c.slow.asks, one)
		c.queried += one.callers()
		q.dones[i] = ignoreResult{}
		skipped++
	}
	return skipped
}

// ignoreResult takes the place of a callback that has moved to another block.
type ignoreResult struct{}

func (ignoreResult) Done(*Result) {}
