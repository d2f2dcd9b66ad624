package duty

import (
	"time"
)

// This file sorts the keys of a store in memory while the node has little to apply. The first listing would otherwise
// wait for that, after each start and at each new leader.

const (
	interval = time.Second
	stepKeys = 512 // about a millisecond of work; a listing sorts fewer by itself
	busyMax  = 0.1 // a node is quiet if commands and queries take less than this share of the time
	cpuShare = 0.5 // the share of one core, or of a lower CPU limit, that sorting may take
)

// Presort sorts until the node stops. cores returns the CPU limit, or 0 if there is none.
func Presort(n *Node, cores func() float64) {
	if !n.Groups[0].Applier.Sizes.Bounded() || n.Groups[0].Store != nil {
		return
	}
	for quiet := false; ; {
		began := time.Now()
		before := busy(n)
		end := began.Add(interval)
		if quiet {
			sortUntil(n, end, shareOf(cores()))
		}
		if !n.Sleep(time.Until(end)) {
			return
		}
		quiet = (busy(n) - before).Seconds() < busyMax*time.Since(began).Seconds()
	}
}

func shareOf(cores float64) float64 {
	if cores == 0 {
		return cpuShare
	}
	return cpuShare * min(cores, 1)
}

// busy returns the time that all groups have spent on commands and queries.
func busy(n *Node) (sum time.Duration) {
	for _, g := range n.Groups {
		t := g.Applier.Times()
		sum += time.Duration(t.Apply + t.Query)
	}
	return sum
}

// sortUntil takes steps for the given share of the time. Each queues behind the commands that have arrived meanwhile.
func sortUntil(n *Node, end time.Time, share float64) {
	done := make(chan time.Duration, 1)
	next := time.Now()
	for _, g := range n.Groups {
		for g.Applier.Sizes.Unsorted() >= stepKeys && time.Now().Before(end) {
			g.Applier.Sizes.Sort(stepKeys, func(took time.Duration) { done <- took })
			select {
			case took := <-done:
				next = next.Add(time.Duration(float64(took) / share))
				n.Sleep(time.Until(next))
			case <-n.Stopping:
				return
			}
		}
	}
}
