// Package batching is plumbing for the engine: it provides two queues that combine small items into large batches,
// Mailbox and Batcher, and two controllers that decide how large the batches are, Window and Portion.
//
// Mailbox is how the engine passes state between goroutines. It has many producers and one consumer, which takes all
// queued items in a single swap. A consumer that falls behind gets more items in its next swap, so the busier the
// system is, the more items share the cost of a wake-up.
//
// Batcher collects client blocks on the leader and concatenates them into batches, one per slot. It has no clock,
// goroutine or lock; the loop that owns it passes in the time. It uses natural batching:
//
//   - If nothing is in flight, it sends at once, which gives the lowest latency when idle.
//   - If the window has space and Delay is 0, it sends at once.
//   - If the window has space and Delay is set, it sends when a batch is full or the oldest block has waited for Delay.
//   - If the window is full, it does not send. The queue grows, and so does the next batch.
//
// A block's bytes are copied exactly once, from the frame in which they arrived to the Accept frame that goes to every
// peer and to the log. This package never inspects commands.
package batching
