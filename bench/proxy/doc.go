// Package proxy is plumbing for the benchmark: it simulates a faulty network between processes on one machine. It runs
// a loopback TCP proxy for each ordered pair of endpoints, so that each direction between two endpoints has its own
// conditions.
//
// # What a proxy can and cannot simulate
//
// A proxy terminates TCP on both sides, so the sender's bytes are acknowledged by the local kernel rather than by the
// receiver. This is what makes a one-way cut possible. Between real hosts, cutting one direction would also stop the
// other direction's ACKs, and both would eventually hang. With a proxy, one direction can stay cut indefinitely while
// the other keeps flowing.
//
// The caller chooses what happens to the bytes in a cut direction (see Cut):
//
//   - Hold behaves like packet loss. The bytes are kept and delivered in order when the network heals. New connections
//     appear to succeed but carry no data. A FIN or RST is held too, so the other side sees half-open connections in
//     the meantime.
//   - Swallow is a black hole: the bytes are acknowledged and discarded. A stream with missing bytes must never
//     continue, so a connection that lost bytes is reset when the network heals.
//   - Refuse resets existing connections, regardless of any data in flight, and resets new ones as soon as they are
//     accepted.
//
// A path with a bandwidth limit works like a router's port. All connections share one queue of 20 ms, in which they
// take turns, and a full queue stops the senders. Each chunk then travels for the latency, plus a random jitter. As in
// TCP, the chunks of a stream never overtake each other. Opening a connection costs one extra round trip. A connection
// can have bandwidth x latency in flight, up to 1 GiB; an unlimited bandwidth counts as 10 Gbit/s for that.
//
// The proxy has no packet loss, slow start or congestion control, and does not count TCP/IP headers. It never reorders,
// duplicates or corrupts bytes within a stream; the simulator covers such faults.
//
// Socket buffers are small only on the paths of a Network with a bandwidth, because an open connection cannot shrink
// them. If only Conditions limit the bandwidth, the kernel can hold megabytes in front of the queue.
//
// A connection to an endpoint that is not listening is accepted and then reset. Without a proxy, it would be refused.
package proxy
