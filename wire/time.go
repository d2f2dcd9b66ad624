package wire

// timeSession and timeMark identify a block that carries the proposer's clock. Like the cluster UUID's block (see
// foundingMark), it looks like a request to close a session that was never opened, so older builds execute it
// harmlessly. The time is stored in the Acked field.
const (
	timeSession SessionID = 1<<64 - 1
	timeMark    Seq       = 0x454d495442585000 // "\x00PXBTIME"
	resetMark   Seq       = 0x4b43414242585000 // "\x00PXBBACK"
)

// AppendTime appends the block that gives its batch a time, in nanoseconds since the Unix epoch.
func AppendTime(dst []byte, unixNano int64) []byte {
	return AppendBlockHeader(dst, timeSession, timeMark, Seq(unixNano), 0, 0)
}

// AppendTimeReset is like AppendTime, but the time may also be earlier than in the previous batches. Builds up to
// f9f75f0a ignore the block.
func AppendTimeReset(dst []byte, unixNano int64) []byte {
	return AppendBlockHeader(dst, timeSession, resetMark, Seq(unixNano), 0, 0)
}

// Time returns the time in a block made by AppendTime or AppendTimeReset. ok is false for any other block.
func (b Block) Time() (unixNano int64, ok bool) {
	if b.Count() != 0 || b.Session() != timeSession || b.First() != timeMark && b.First() != resetMark {
		return 0, false
	}
	return int64(b.Acked()), true
}

// ResetsTime reports whether AppendTimeReset has made the block.
func (b Block) ResetsTime() bool {
	_, ok := b.Time()
	return ok && b.First() == resetMark
}
