// Package transport is plumbing for the engine: it carries frames between the nodes of a cluster, and between clients
// and nodes.
//
// Transport is the engine's interface to the network. It may drop, delay, duplicate and reorder frames, and it never
// blocks its caller. TCP implements it between processes, and Loopback within one process.
//
// # One port
//
// A node listens on one TCP port. The first 8 bytes of a connection (inside TLS, if that is used) identify its type;
// introduction.go describes the format.
//
//	"PAXPEER1"     a peer: fastrpc follows, carrying frames toward this node only
//	"PAXCLNT1"     a client: frames follow in both directions; see ClientConn
//	anything else  counted, closed, and logged at most once per second
//
// Two nodes use two connections, one per direction. Each is opened by the node that sends on it. The receiver confirms
// twice a second that data arrives, and a connection that is silent for 5 s is replaced (see liveness.go).
//
// # Authentication
//
// If Config.TLS is set, every connection uses TLS 1.3, and both sides must present a certificate from the cluster's
// authority (see package certs). A peer's certificate must name the node that it claims to be. A client's certificate
// gives it a role, which ClientConn.Role reports and the engine enforces.
//
// Without Config.TLS, connections are neither encrypted nor authenticated. Any program that can reach the port and
// knows the cluster ID can then act as an admin client or pose as a peer. The same is true while Config.Plain is set.
// The identity handshake (identity.go) catches mistakes such as a copied data directory, but does not stop an attacker.
//
// # Sending to a peer
//
//	Send -> Mailbox (bounded by items and bytes) -> token in fastrpc's queue -> fastrpc's writer -> one write
//
// fastrpc's queue holds no frames, only one token that represents all queued frames (see slot). When fastrpc processes
// the token, the token writes all those frames as one message, which is a count followed by the frames. A frame is
// encoded once and shared by reference between the peers' queues and the log. A batch of up to 16 KiB is copied once so
// that it takes a single write. A larger batch goes to the kernel in one vectored write, without copying.
//
// If the batch is at most 16 KiB and no write is in progress, the goroutine that calls Send writes it immediately,
// without blocking (see direct). The token writes any bytes that the socket did not accept.
//
// On the receiving side, fastrpc's reader passes each frame to the handler as soon as it has been read. Only the first
// few KiB of a frame are copied. Invalid bytes close the connection and are counted by reason, and have no other
// effect.
//
// # Sending on a client connection
//
// Small writes of all connections are made by a few shared goroutines (see flusher). A connection gets a writer
// goroutine of its own only while a write may block, or if it carries the frames of many groups.
//
// # Workarounds for fastrpc
//
//   - Its Client and Server have no Close method. This package wraps and tracks the connections, so that TCP.Close can
//     close them and wait for the last handler. A Client's two goroutines cannot be stopped, so Clients are reused (see
//     slot).
//   - It sleeps for 1 s after a failed dial or handshake. Our Dial function therefore returns only when the handshake
//     has succeeded, and does its own retries. It backs off from 1 ms to 200 ms, with jitter, and retries immediately
//     when the peer connects to this node. A restarted peer is thus reached within milliseconds.
//   - It keeps requests for an unreachable peer for 10 s, and then drops them or delivers them late. This package drops
//     and counts such frames immediately.
//   - Its queue is limited only by item count, and its worker and sweeper reorder it. With a single token, neither
//     matters.
//   - Its deadlines have a resolution of one second, and failing to set one triggers the 1 s sleep. This package uses
//     its own: a write fails after 10 s without progress, and a frame must be complete within 30 s.
//   - Its Server does not close connections that exceed its Concurrency. This package stays well below that limit.
//   - It compresses with flate by default. That is turned off, because the leader compresses a batch once for all
//     links.
//   - SendNowait calls the release function even when it returns false. The token's release function allows for that.
//
// # Untrusted input
//
// A length read from the network never determines an allocation. A frame's buffer starts at no more than a fixed size
// (1 MiB for a peer, which has only one connection, and 64 KiB for a client) and grows to at most twice the bytes
// received.
//
// Client connections are limited in total and per IP address. Connections that have not identified themselves are
// limited in number and in time, and a new one evicts the oldest. Identified peers count toward neither limit. Send
// queues are limited per client and for all clients together, and a client that does not read is disconnected.
package transport
