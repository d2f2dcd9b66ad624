package fault

import "time"

// SuspendingLeader returns the partition f, which then also pauses the leader for d. A leader that keeps running steps
// down before the others elect a new one. A paused leader does not notice the time, so it still leads when it continues.
func SuspendingLeader(f Fault, d time.Duration) Fault {
	f.suspend = d
	return f
}

// suspendAfter gives the leader time to apply the slots that were chosen before the partition.
const suspendAfter = 200 * time.Millisecond

// holdPartition waits until the partition is due to end, and pauses the leader meanwhile if the fault asks for that.
func (n *activeFault) holdPartition() error {
	if n.suspend > 0 && sleepUntil(n.ctx, n.Struck.Add(suspendAfter), n.loadDone) {
		leader := n.i.Cluster.Node(n.LeaderBefore)
		if err := leader.Pause(); err != nil {
			return err
		}
		sleepUntil(n.ctx, time.Now().Add(n.suspend), n.loadDone)
		if err := leader.Resume(); err != nil {
			return err
		}
		n.note("node %d was also paused for %s, because a running leader steps down before the next is elected",
			n.LeaderBefore, n.suspend)
	}
	sleepUntil(n.ctx, n.due(), n.loadDone)
	return nil
}
