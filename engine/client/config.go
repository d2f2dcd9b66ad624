package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Config configures a Client. A field left at its zero value takes its default.
type Config struct {
	// Cluster is the cluster ID. It is required.
	Cluster wire.ClusterID
	// Group is the replicated log to use. The default is 1.
	Group wire.GroupID
	// Addrs lists node addresses as host:port. One address is enough, because the client discovers the others, and
	// follows the members as they change. An address given here overrides the address that the cluster advertises for
	// the same node, until that node moves. It may also be the address of a TCP load balancer in front of the nodes.
	Addrs []string

	// BlockBytes and BlockCommands limit the size of a block. The defaults are 64 KiB and 4096, and the maximums are
	// wire.BlockBytesMax and wire.BlockCommandsMax.
	BlockBytes    int
	BlockCommands int
	// Pipeline controls batching in Client.Go and Client.Do. While fewer than Pipeline blocks are in flight, a command
	// is sent at once, together with those that other callers are submitting at that moment. Otherwise it is collected
	// in the next block. The default is 4, and rises to 32 with the latency, by one block for each millisecond.
	Pipeline int
	// Window is the maximum number of blocks in flight, including blocks from Submit. An answered block still counts
	// until all earlier blocks have been answered. The default and maximum is 128, which is half the number of replies
	// that the cluster keeps per session (wire.SessionBlocksMax).
	Window int
	// QueueBlocks is the number of full blocks that may wait to be sent. When the queue is full, Client.Go and
	// Client.Submit return ErrBusy, and Client.Do waits. The default is 64.
	QueueBlocks int
	// QueriesMax is the maximum number of pending queries. A list passed to Ask counts as one. The default is 1024.
	QueriesMax int

	// Timeout is how long the client keeps trying a command or query. Commands that are batched into one block share
	// the deadline of the first, which shortens theirs by an eighth at most. The default is 10 s. A shorter timeout also
	// keeps fewer blocks in flight to a slow leader; see Overload in the package comment.
	Timeout time.Duration
	// AttemptTimeout is how long the client waits for any reply from a node before it asks the other nodes who the
	// leader is. It doubles, up to 2 s, each time the slow node confirms that it is still the leader. By default it is
	// 250 ms, and follows the reply latency: down to 100 ms if replies are fast, and up to 2 s if they are slow or
	// the node is distant.
	AttemptTimeout time.Duration
	// DialTimeout limits each connection attempt, and then its TLS handshake. By default it is 500 ms or four times as
	// long as the nodes have recently taken, and doubles up to three times while an address stays silent. The handshake
	// with a known member, and the connection to a leader that another client in this process has just found, get 3 s.
	DialTimeout time.Duration
	// RetryMin and RetryMax bound the backoff before the client retries a busy or leaderless cluster. The backoff
	// doubles from RetryMin to RetryMax, with jitter. The defaults are 2 ms and 100 ms.
	RetryMin time.Duration
	RetryMax time.Duration

	// TLS, if set, encrypts the connections and presents a certificate that determines what this client may do. Use
	// certs.Files to load one. If TLS is nil, connections are plain TCP, which a cluster that uses TLS rejects.
	TLS *tls.Config

	// Connections, if set, lets this client share connections with the other clients that use the same Connections. A
	// program with one client per group then needs only a few connections per node. The Configs of these clients must
	// differ only in Group. If Connections is nil, the client has its own connections.
	Connections *Connections

	adaptiveTimeout  bool             // AttemptTimeout adapts to the reply latency
	adaptivePipeline bool             // Pipeline was not set
	adaptiveDial     bool             // DialTimeout was not set
	dialer           transport.Dialer // replaces sockets in tests that run in virtual time
}

// windowMax is the largest Config.Window. The session's reply cache must cover the blocks in flight, and also the
// replies whose acknowledgement has not reached the cluster yet. So the window gets only half of it.
const windowMax = wire.SessionBlocksMax / 2

// validate returns an error that lists every invalid field of c.
func (c *Config) validate() error {
	var errs []error
	fail := func(format string, args ...any) { errs = append(errs, fmt.Errorf("client: "+format, args...)) }
	if c.Cluster == 0 {
		fail("no cluster id")
	}
	if len(c.Addrs) == 0 {
		fail("no addresses")
	}
	for _, a := range c.Addrs {
		if _, _, err := net.SplitHostPort(a); err != nil {
			fail("address %q: %w", a, err)
		}
	}
	for name, v := range map[string]struct{ value, limit int }{
		"BlockBytes": {c.BlockBytes, wire.BlockBytesMax}, "BlockCommands": {c.BlockCommands, wire.BlockCommandsMax},
		"Pipeline": {c.Pipeline, windowMax}, "Window": {c.Window, windowMax},
		"QueueBlocks": {c.QueueBlocks, 1 << 20}, "QueriesMax": {c.QueriesMax, 1 << 20},
	} {
		if v.value < 0 || v.value > v.limit {
			fail("%s %d, must be between 1 and %d", name, v.value, v.limit)
		}
	}
	for _, d := range []time.Duration{c.Timeout, c.AttemptTimeout, c.DialTimeout, c.RetryMin, c.RetryMax} {
		if d < 0 {
			fail("negative duration %v", d)
		}
	}
	return errors.Join(errs...)
}

func (c Config) withDefaults() Config {
	c.Group = cmp.Or(c.Group, 1)
	c.BlockBytes = cmp.Or(c.BlockBytes, 64<<10)
	c.BlockCommands = cmp.Or(c.BlockCommands, 4096)
	c.adaptivePipeline = c.adaptivePipeline || c.Pipeline == 0
	c.Pipeline = cmp.Or(c.Pipeline, 4)
	c.Window = cmp.Or(c.Window, windowMax)
	c.QueueBlocks = cmp.Or(c.QueueBlocks, 64)
	c.QueriesMax = cmp.Or(c.QueriesMax, 1024)
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	c.adaptiveTimeout = c.adaptiveTimeout || c.AttemptTimeout == 0
	c.AttemptTimeout = cmp.Or(c.AttemptTimeout, 250*time.Millisecond)
	c.adaptiveDial = c.adaptiveDial || c.DialTimeout == 0
	c.DialTimeout = cmp.Or(c.DialTimeout, 500*time.Millisecond)
	c.RetryMin = cmp.Or(c.RetryMin, 2*time.Millisecond)
	c.RetryMax = cmp.Or(c.RetryMax, 100*time.Millisecond)
	c.RetryMax = max(c.RetryMax, c.RetryMin)
	c.Pipeline = min(c.Pipeline, c.Window)
	return c
}

// attemptTimeoutMin is the lower bound of the adaptive attempt timeout.
const attemptTimeoutMin = 100 * time.Millisecond

// attemptTimeoutFactor is the ratio of the adaptive attempt timeout to the expected reply latency.
const attemptTimeoutFactor = 8

// attemptTimeoutMax caps the attempt timeout as it grows for a slow leader.
const attemptTimeoutMax = 2 * time.Second

// closesAt returns when a block that has the given deadline stops taking further requests.
func (c *Config) closesAt(deadline int64) int64 { return deadline - int64(c.Timeout-c.Timeout/8) }
