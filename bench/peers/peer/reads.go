package peer

// Reader is a replica that answers linearizable reads without writing to the log.
type Reader interface {
	// Read reads the state and then completes op. The state must reflect every command that was acknowledged before the
	// call. Read proposes nothing.
	Read(op *Op)
}
