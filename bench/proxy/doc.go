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
// Latency delays each chunk that the proxy reads, and jitter adds a further random delay. As in TCP, the chunks of a
// stream never overtake each other. Opening a connection costs one extra round trip. The bandwidth limit is shared by
// all connections in one direction between two endpoints. Each connection has at most about 1 MiB in flight per
// direction, which acts like a TCP window: with latency L, it carries at most 1 MiB per L. The proxy never reorders,
// duplicates or corrupts bytes within a stream; the simulator covers such faults.
//
// A connection to an endpoint that is not listening is accepted and then reset. Without a proxy, it would be refused.
package proxy
