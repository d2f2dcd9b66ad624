// Package batching is plumbing for the engine: it provides two queues that combine small items into large batches,
// Mailbox and Batcher, and Portion, which limits a batch by the expected size of its results.
//
// Mailbox is how the engine passes state between goroutines. It has many producers and one consumer, which takes all
// queued items in a single swap. A consumer that falls behind gets more items in its next swap, so the busier the
// system is, the more items share the cost of a wake-up.
//
// Batcher collects client blocks on the leader and concatenates them into batches, one per slot. It has no clock,
// goroutine or lock; the loop that owns it passes in the time. Batcher.Ready uses natural batching:
//
//   - If nothing is in flight, it sends at once, which gives the lowest latency when idle.
//   - If the window has space and Delay is 0, it sends at once.
//   - If the window has space and Delay is set, it sends when a batch is full or the oldest block has waited for Delay.
//   - If the window is full, it does not send. The queue grows, and so does the next batch.
//
// The engine may hold a batch that is ready for further reasons; see docs/internals/pacing.md.
//
// A block's bytes are copied exactly once, from the frame in which they arrived to the Accept frame that goes to every
// peer and to the log. This package never inspects commands.
package batching
