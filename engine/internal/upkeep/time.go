package upkeep

// Timed is a store that tells its clients the time, for their idempotency keys.
type Timed interface {
	// UseQuorumTime passes the method Now of the node's duty.QuorumClock.
	UseQuorumTime(now func() (unixNano int64, ok bool))
}
