// Package client sends commands and queries to a cluster. It finds the leader, batches concurrent commands into blocks,
// and retries each command until it gets an answer. The cluster executes a command at most once, however often it is
// sent.
//
// # Errors
//
// An error tells you what happened to the command:
//
//   - If errors.Is(err, ErrUnknown), the command may have been executed, or may still be executed later.
//   - After any other error, the command was not executed and never will be.
//
// So send a command again only if MayBeDone(err) is false. The errors are the same values as in package engine.
//
// # Exactly once
//
// Dial opens a session through the log, and each command gets a sequence number in that session. The cluster executes
// each sequence number once, and keeps the reply until the client acknowledges it. The client can therefore safely
// resend an identical block after a redirect, a lost connection, a full queue or an unresponsive leader. No
// timer resends a block on the connection that still holds it.
//
// The cluster evicts the least recently used session when there are too many. Blocks that were certainly not executed
// then move to a new session. Blocks that may have been executed fail with ErrUnknown and ErrSessionGone, and are not
// sent again.
//
// # Blocks
//
// Go and Do append commands to an open block. The client sends that block when it is full, or when fewer than
// Config.Pipeline blocks are in flight. While the pipeline is full the open block grows, so the block size follows the
// load and no batching timer is needed. Concurrent callers whose commands completed together usually share the next
// block too. Callers that already have a batch of commands can use NewBlock and Submit.
//
// The commands of a block are executed in order. Blocks that are in flight at the same time may be executed in any
// order, because one of them may be refused and resent. To order two blocks, wait for the reply to the first.
//
// The results of a block are limited to wire.SessionReplyBytesMax, because the cluster keeps them for retries. The
// client sends smaller blocks when results are large. If they do not fit, the largest are lost (ErrResultLost).
//
// # Queries
//
// Query and GoQuery batch in the same way: once 16 blocks of queries are in flight, further queries are collected in
// the next block. Callers that already have a batch of queries can use NewQueries and Ask. All queries of a block read
// the same state, unless their answers are so large that they arrive in several parts.
//
// A query that the state machine runs in the background (engine.ConcurrentQuerier) leaves its block and is sent again on
// its own, so that the others do not wait for it. It may read a later state.
//
// # Overload
//
// Each request carries the time for which the leader may queue it, which is three quarters of its remaining timeout.
// After that time the leader refuses the request (ErrTimeout, not executed), so it does no work for a caller that has
// given up.
//
// The client also limits the number of blocks in flight, aiming for a reply latency of at most an eighth of
// Config.Timeout. When replies are slower, it sends fewer blocks and queues the others. It drops a queued block that
// would be answered too late. It limits the bytes in flight and the queries with large answers in the same way, so
// callers wait in the client when a link is full. Bytes that keep arriving, at the node or at the client, show that the
// node is alive, however long a large frame takes.
//
// # Finding the leader
//
// A client keeps one connection, to the node that it believes is the leader. It searches for the leader again when the
// connection ends, when the node redirects it, or when the node sends nothing for Config.AttemptTimeout while requests
// are in flight. In the last case the client asks all nodes, including the unresponsive one, who the leader is. A
// leader that is merely slow answers that question, and the client stays with it.
//
// If the leader does not answer for another 100 ms while a follower still hears from it, the client is served through
// that follower. It waits longer for distant nodes and for a large request. It tries to reach the leader every few
// seconds at least, and returns to it once the follower has answered the blocks in flight.
//
// Of the clients in one process that use the same group, Addrs and TLS, at most eight search at a time. The others wait
// for the result and then connect straight to the leader, so thousands of clients don't flood the nodes during an
// election.
//
// The client learns the members' addresses from every node that it asks, and refreshes them about once a second. If an
// address in Config.Addrs is not a member's own, the client reconnects to it until it reaches the leader, so a TCP load
// balancer is enough.
//
// Dial joins the cluster that most of the nodes belong to, and the client then uses only nodes with that cluster UUID.
// It ignores any other node, such as one left over from an earlier cluster. If another cluster answers while its own
// has no majority, it fails with ErrFoundedAnew within a few seconds. It cannot tell that through an address that the
// nodes do not advertise, such as a load balancer's. Its requests then time out, unless the other cluster answers at most
// of the members' own addresses.
//
// # Callbacks
//
// Done and BlockDone callbacks run on the client's goroutines, and no other reply is read while one runs. They must not
// block and must not call Close. They may call Go, Submit, GoQuery and Ask. A result and the memory it points to are
// valid only until the callback returns. Each callback is called exactly once, unless the method it was passed to
// returned an error.
package client
