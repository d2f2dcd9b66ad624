// Package history is plumbing for the benchmark: it records clients' requests and their results. Package linearizability checks
// such a history for linearizability.
//
// # What is recorded
//
// A Call is one request: a block of commands, a single command or a query. Every call that changes the log gets a short
// record with the client, the session, the sequence numbers, the slot and index from the reply, and the start and end
// times. That is enough to check the slot order against real time, and to find every acknowledged block in the logs.
//
// For a sample of keys, every operation by any client is also recorded with its arguments and result (see Op), so that
// the key's history can be replayed. A value is stored in 8 bytes. An 8-byte value is stored as is, so that the result
// of incr can be computed, and any other value is stored as a hash.
//
// Calls that certainly did not execute are omitted. If such a call takes effect anyway, the checker sees an effect that
// no recorded call explains. Calls with an unknown outcome are recorded, because they may take effect at any time after
// they were sent.
//
// # File format
//
// A file is a sequence of frames. All integers are little-endian. Each frame has this layout:
//
//	u8       kind
//	3 bytes  zero
//	u32      payload size
//	u32      uncompressed size
//	u32      number of calls
//	u32      CRC32C of the preceding fields and the payload
//	payload  compressed with zstd
//
// There are three kinds of frame:
//
//   - Kind 1 is the first frame and holds the Head as JSON.
//   - Kind 2 holds calls, encoded as described in codec.go. Times, slots and sequence numbers are delta-encoded,
//     starting from zero in each frame. Calls from different buffers appear in no particular order.
//   - Kind 3 is the last frame and holds the Tail as JSON. A file without it has been truncated.
//
// # Cost
//
// Recording never blocks the load. Each load worker owns a Buffer, and Buffer.Add encodes into it without locking,
// reading the clock or allocating. Full buffers pass through a bounded queue to one goroutine, which compresses and
// writes them. Calls that do not fit in the queue are dropped and counted.
//
// If the writer falls behind, or if more than Limits.Ops operations have been recorded, the recording of operations
// stops. Tail.Cut then holds the time up to which the operations are complete.
package history
