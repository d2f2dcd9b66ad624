package wire

import "fmt"

// NewAccept returns a buffer for an Accept frame with space for a batch of size bytes, header included. The buffer's
// initial length is AcceptHeadroom. The caller appends the batch and then calls SealAccept.
func NewAccept(size int) *Buffer {
	f := Get(AcceptHeadroom + size)
	f.Extend(AcceptHeadroom)
	return f
}

// NewNoopAccept returns an unsealed Accept frame that carries the no-op batch.
func NewNoopAccept() *Buffer {
	f := NewAccept(BatchHeaderSize)
	f.SetBytes(AppendNoop(f.Bytes()))
	return f
}

// SealAccept completes an Accept frame by writing the fields before the batch and the CRC. It uses ScopeRange. Call it
// before sharing the buffer.
func SealAccept(f *Buffer, c ClusterID, g GroupID, from NodeID, b Ballot, s, chosen Slot) {
	SealAcceptIn(f, c, g, from, b, s, chosen, ScopeRange)
}

// SealAcceptIn is like SealAccept but takes the scope as a parameter.
func SealAcceptIn(f *Buffer, c ClusterID, g GroupID, from NodeID, b Ballot, s, chosen Slot, scope Scope) {
	f.assertExclusive("SealAccept")
	m := Message{Kind: KindAccept, Group: g, From: from, Ballot: b, Slot: s, Chosen: chosen, Scope: scope}
	putMessage(f.Bytes(), c, &m)
	seal(f.Bytes())
}

// AcceptValue parses and returns the batch in an Accept or Learn frame.
func AcceptValue(f *Buffer) (Batch, error) {
	if f.Len() < AcceptHeadroom {
		return Batch{}, fmt.Errorf("%w: Accept cut short", ErrFormat)
	}
	return ParseBatch(f.Bytes()[AcceptHeadroom:])
}

// TrustedValue is like AcceptValue, for a frame that this process has already decoded. It skips validation, so it takes
// constant time.
func TrustedValue(f *Buffer) Batch {
	return viewBatch(f.Bytes()[AcceptHeadroom:])
}
