package paxos

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/wire"
)

// Mode selects the Paxos variant. All modes share the acceptor, the log and the learner.
type Mode uint8

const (
	// ModeMulti is Multi-Paxos. The leader runs phase 1 once for all slots and then sends only Accepts.
	ModeMulti Mode = iota
	// ModeBasic runs both phases in every slot, with a separate ballot for each slot. Any node may propose.
	ModeBasic
	// ModeFast is Fast Paxos. The leader runs phase 1 once for all slots, at a fast ballot. Any node may then send
	// values directly to the acceptors.
	ModeFast
)

var modeNames = [...]string{"multi", "basic", "fast"}

func (m Mode) String() string { return modeNames[m] }

// Backoff selects what a proposer in ModeBasic does when it loses to a higher ballot.
type Backoff uint8

const (
	BackoffRandom        Backoff = iota // wait for a random time that grows with each lost round
	BackoffNone                         // retry immediately; two proposers may livelock
	BackoffDistinguished                // only one node proposes, and the others redirect clients to it
)

var backoffNames = [...]string{"random", "none", "distinguished"}

func (b Backoff) String() string { return backoffNames[b] }

// Learn selects the nodes to which acceptors report their votes (Paxos Made Simple, section 2.3).
type Learn int

const (
	LearnOne Learn = 0  // only the proposer, which then notifies the other nodes
	LearnAll Learn = -1 // every node, so no notification is needed
	// Any Learn value n > 0 means that votes go to n nodes: the proposer and the next n-1 members. Those nodes then
	// notify the rest.
)

func (l Learn) String() string {
	switch l {
	case LearnOne:
		return "one"
	case LearnAll:
		return "all"
	}
	return fmt.Sprintf("set:%d", int(l))
}

// ParseMode is the inverse of Mode.String.
func ParseMode(s string) (Mode, error) {
	i := slices.Index(modeNames[:], s)
	if i < 0 {
		return 0, fmt.Errorf("paxos: mode %q: need one of %s", s, strings.Join(modeNames[:], ", "))
	}
	return Mode(i), nil
}

// ParseBackoff is the inverse of Backoff.String.
func ParseBackoff(s string) (Backoff, error) {
	i := slices.Index(backoffNames[:], s)
	if i < 0 {
		return 0, fmt.Errorf("paxos: back-off %q: need one of %s", s, strings.Join(backoffNames[:], ", "))
	}
	return Backoff(i), nil
}

// ParseLearn is the inverse of Learn.String.
func ParseLearn(s string) (Learn, error) {
	switch size, ok := strings.CutPrefix(s, "set:"); {
	case s == "one":
		return LearnOne, nil
	case s == "all":
		return LearnAll, nil
	case ok:
		if n, err := strconv.Atoi(size); err == nil && n > 0 {
			return Learn(n), nil
		}
	}
	return 0, fmt.Errorf("paxos: learners %q: need one, all or set:N", s)
}

// Quorums holds the quorum sizes: Prepare nodes must promise in phase 1, and Accept nodes must vote in phase 2. They
// need not be majorities, as long as every phase 1 quorum intersects every phase 2 quorum (Howard, Malkhi, Spiegelman,
// Flexible Paxos, 2016). A smaller Accept makes each slot cheaper and each election more expensive. Zero means a
// majority.
//
// Fast applies to ModeFast and is the number of nodes that must vote for the same value at a fast ballot. Any two fast
// quorums and any phase 1 quorum must have a node in common, or phase 1 could not tell which of two values may have
// been chosen (Fast Paxos, section 3.1). Zero means the smallest such size, which with majorities is three quarters of
// the nodes.
type Quorums struct{ Prepare, Accept, Fast int }

// ParseQuorums is the inverse of Quorums.String. It accepts "majority", or the sizes of Prepare and Accept as in
// "p1=4,p2=2", optionally followed by the size of Fast as in ",fast=4".
func ParseQuorums(s string) (q Quorums, err error) {
	if s == "majority" {
		return q, nil
	}
	if n, _ := fmt.Sscanf(s, "p1=%d,p2=%d,fast=%d", &q.Prepare, &q.Accept, &q.Fast); n < 2 || q.String() != s {
		return Quorums{}, fmt.Errorf("paxos: quorums %q: need majority or p1=N,p2=M (in mode fast also p1=N,p2=M,fast=F)", s)
	}
	return q, nil
}

func (q Quorums) String() string {
	if q == (Quorums{}) {
		return "majority"
	}
	if q.Fast == 0 {
		return fmt.Sprintf("p1=%d,p2=%d", q.Prepare, q.Accept)
	}
	return fmt.Sprintf("p1=%d,p2=%d,fast=%d", q.Prepare, q.Accept, q.Fast)
}

// of returns q for n nodes with defaults filled in: majorities, and the smallest fast quorum.
func (q Quorums) of(n int) Quorums {
	prepare := cmp.Or(q.Prepare, majority(n))
	return Quorums{prepare, cmp.Or(q.Accept, majority(n)), cmp.Or(q.Fast, fastQuorum(n, prepare))}
}

// Check returns an error if q is not valid for n nodes. The error shows the arithmetic.
func (q Quorums) Check(n int) error {
	switch q := q.of(n); {
	case q.Prepare < 1 || q.Prepare > n || q.Accept < 1 || q.Accept > n:
		return fmt.Errorf("paxos: quorums of %d and %d nodes: need 1 to %d", q.Prepare, q.Accept, n)
	case q.Prepare+q.Accept <= n:
		return fmt.Errorf("paxos: quorums p1=%d and p2=%d of %d nodes may have no node in common: "+
			"%d + %d = %d, need more than %d, or a new leader could miss chosen values",
			q.Prepare, q.Accept, n, q.Prepare, q.Accept, q.Prepare+q.Accept, n)
	case q.Fast < 1 || q.Fast > n:
		return fmt.Errorf("paxos: fast quorums of %d of %d nodes: need 1 to %d", q.Fast, n, n)
	case 2*q.Fast+q.Prepare <= 2*n:
		return fmt.Errorf("paxos: two fast quorums of %d and p1=%d of %d nodes may have no node in common: "+
			"%d + %d + %d = %d, need more than 2 x %d = %d, or a recovery cannot tell which of two values may have been chosen",
			q.Fast, q.Prepare, n, q.Fast, q.Fast, q.Prepare, 2*q.Fast+q.Prepare, n, 2*n)
	}
	return nil
}

// CheckIn is like Check, but also rejects a fast quorum size in any mode other than ModeFast.
func (q Quorums) CheckIn(m Mode, n int) error {
	if m != ModeFast && q.Fast != 0 {
		return fmt.Errorf("paxos: fast quorums of %d nodes in mode %v: only mode %v has fast ballots", q.Fast, m,
			ModeFast)
	}
	return q.Check(n)
}

// Config describes one replica. A zero field selects its default. Group, Self and Nodes are required.
type Config struct {
	Cluster wire.ClusterID
	Group   wire.GroupID
	Self    wire.NodeID
	Nodes   []wire.NodeID // the initial members in ascending order, including Self; at most wire.NodesMax
	Addrs   []string      // the address of each of Nodes, for nodes that join later; may be nil

	// Join is set on a node that is not an initial member. The node does not participate until it learns that it has
	// been added. Nodes then lists the nodes from which it accepts messages, including Self.
	Join bool

	// Auxiliary lists, in ascending order, the Nodes that are only acceptors and vote only while another node is
	// unresponsive (auxiliary.go). The number of remaining nodes must equal the phase 2 quorum size. It requires
	// ModeMulti without leases, must be the same on all nodes, and must never change.
	Auxiliary []wire.NodeID

	Mode    Mode    // must be the same on all nodes and never change
	Backoff Backoff // used by ModeBasic; must be the same on all nodes
	Learn   Learn   // must be the same on all nodes
	Quorums Quorums // must be the same on all nodes and never change

	// Window is the maximum number of slots in flight, not counting the no-ops of a membership change. The default is 32
	// and the limit is wire.WindowMax.
	Window int
	// Alpha is the delay of a membership change, in slots: if a change is chosen in slot s, the new members decide the
	// slots from s+Alpha on. It must be at least Window, must be the same on all nodes, and must never change. The
	// default is wire.WindowMax.
	Alpha int
	// HeartbeatTicks is the interval between a leader's heartbeats. The default is 2.
	HeartbeatTicks int
	// ElectionTicks is the election timeout. A follower that does not hear from a leader starts a pre-vote after a
	// random time in [ElectionTicks, 2*ElectionTicks). The default is 30.
	ElectionTicks int
	// SilenceTicks, if not zero, makes the election timeout adapt to measured delays (timeout.go). The timeout then
	// stays between SilenceTicks and ElectionTicks.
	SilenceTicks int
	// RetransmitTicks is the time after which an unanswered Accept, Prepare or Fetch is resent. For an Accept it
	// doubles twice. A value is never resent while its link holds it (see Replica.Links). The default is 20.
	RetransmitTicks int
	// HoleTicks is how long an open slot may be inactive before another node finishes it. ModeBasic picks a random time
	// in [HoleTicks, 2*HoleTicks). The default is 10.
	HoleTicks int
	// SuspectTicks is how long a main node may be unresponsive before the leader asks the auxiliary nodes to vote. The
	// default is 5 heartbeat intervals.
	SuspectTicks int
	// StallTicks is how long a leader's disk may complete no write before the leader steps down, unless the other
	// disks are slow too (disk.go). The default is 2*ElectionTicks.
	StallTicks int
	// HangTicks is how long work may wait for a leader's state machine before the leader steps down in favor of a node
	// whose state machine is current (applying.go). The default is 10*ElectionTicks.
	HangTicks int
	// ApplyLagMax is the number of chosen but unapplied slots above which Propose returns Busy. The default is 1024.
	ApplyLagMax int
	// PromiseBytes limits the bytes of votes in one Promise message. A larger promise is split into several messages.
	// The default is wire.PromiseBytesMax.
	PromiseBytes int
	// LogBytesMax limits the size of the chosen slots that have not been trimmed. Above the limit the replica refuses
	// to vote. The default is 1 GiB.
	LogBytesMax int64
	// AheadBytesMax limits the size of the votes above the chosen prefix. Above the limit the replica votes only in the
	// next slot. The default is 256 MiB.
	AheadBytesMax int64
	// PromiseTotalMax limits the size of the promises that a candidate collects. Above the limit it abandons the
	// election. The default is 1 GiB.
	PromiseTotalMax int64

	// Lease is how long a follower's lease grant to the leader lasts, in nanoseconds as passed to Replica.Clock. Zero
	// disables leases. LeaseDrift is how far two clocks may drift apart in that time. It defaults to an eighth of
	// Lease, and lease.Drift computes it from a clock rate error. Leases apply only to ModeMulti.
	//
	// Both must be the same on all nodes. To change Lease, stop all nodes for the longer of the old and new durations.
	// The reason is that a restarted node waits out its earlier grants using the new duration, which is too short if
	// the old one was longer.
	Lease, LeaseDrift int64

	// Spread enables leader balancing: when the nodes host many groups, each group prefers a different node as its
	// leader (balance.go). It applies only to ModeMulti.
	Spread bool
	// Prefer is the node that should lead whenever it can, or 0 for no preference (balance.go). It overrides Spread
	// and applies only to ModeMulti.
	Prefer wire.NodeID

	// RelaxedSync means that a reboot can lose records that the caller has reported as durable.
	RelaxedSync bool

	Fresh bool   // the replica has never run, so it cannot have lost any votes
	Seed  uint64 // seeds election jitter
	Nonce uint64 // seeds identifiers, together with Seed; at least one of the two must differ on each start
}

// LogBytesBound returns an upper bound on the bytes of frames that a replica holds for slots, given the largest frame
// size. The bound covers the limits of the log, one reply to a Fetch, and the promised votes that a candidate learns or
// proposes again.
func (c Config) LogBytesBound(frame int64) int64 {
	bound := c.LogBytesMax + c.AheadBytesMax + min(2*fetchBytes, fetchSlots*frame) + c.PromiseTotalMax + 2*frame
	switch c.Mode {
	case ModeBasic:
		bound += 2 * int64(c.Window) * frame // two windows bypass the limits: our proposals and slots we take over
	case ModeFast:
		// Two windows of slots bypass the limits, as in ModeBasic. The coordinator also keeps up to AheadBytesMax of
		// competing values.
		bound += 2*int64(c.Window)*frame + c.AheadBytesMax
	}
	return bound
}

// WithDefaults returns c with every zero field set to its default.
func (c Config) WithDefaults() Config {
	c.Window = cmp.Or(c.Window, 32)
	c.Alpha = cmp.Or(c.Alpha, wire.WindowMax)
	c.HeartbeatTicks = cmp.Or(c.HeartbeatTicks, 2)
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 30)
	c.RetransmitTicks = cmp.Or(c.RetransmitTicks, 20)
	c.HoleTicks = cmp.Or(c.HoleTicks, 10)
	c.StallTicks = cmp.Or(c.StallTicks, 2*c.ElectionTicks)
	c.HangTicks = cmp.Or(c.HangTicks, 10*c.ElectionTicks)
	c.SuspectTicks = cmp.Or(c.SuspectTicks, 5*c.HeartbeatTicks)
	c.ApplyLagMax = cmp.Or(c.ApplyLagMax, 1024)
	c.PromiseBytes = cmp.Or(c.PromiseBytes, wire.PromiseBytesMax)
	c.LeaseDrift = cmp.Or(c.LeaseDrift, (c.Lease+7)/8)
	c.LogBytesMax = cmp.Or(c.LogBytesMax, 1<<30)
	c.AheadBytesMax = cmp.Or(c.AheadBytesMax, 256<<20)
	c.PromiseTotalMax = cmp.Or(c.PromiseTotalMax, 1<<30)
	return c
}

// Validate returns all errors in the configuration, joined. It treats zero fields as their defaults.
func (c Config) Validate() error {
	c = c.WithDefaults()
	var errs []error
	fault := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf("paxos: "+format, args...))
		}
	}
	fault(c.Group == 0, "group id 0: groups count from 1")
	fault(len(c.Nodes) == 0 || len(c.Nodes) > wire.NodesMax, "%d nodes: need 1 to %d", len(c.Nodes), wire.NodesMax)
	self := false
	for i, n := range c.Nodes {
		self = self || n == c.Self
		for _, m := range c.Nodes[:i] {
			fault(c.Mode == ModeFast && n%wire.NodesMax == m%wire.NodesMax,
				"nodes %d and %d would own the same ballots in mode fast: need ids that differ modulo %d", m, n,
				wire.NodesMax)
		}
		fault(n == 0, "node id 0: ids count from 1")
		fault(i > 0 && n <= c.Nodes[i-1], "nodes %v: need ascending order without repeats", c.Nodes)
	}
	fault(!self, "node %d is not among the nodes %v", c.Self, c.Nodes)
	fault(c.Window < 1 || c.Window > wire.WindowMax, "window of %d slots: need 1 to %d", c.Window, wire.WindowMax)
	fault(c.Alpha < c.Window || c.Alpha > wire.WindowMax,
		"Alpha (the delay of a membership change) of %d slots: need at least the window of %d and at most %d", c.Alpha,
		c.Window, wire.WindowMax)
	fault(c.Addrs != nil && len(c.Addrs) != len(c.Nodes), "%d addresses for %d nodes: need one for each node",
		len(c.Addrs), len(c.Nodes))
	fault(c.Join && (c.Mode != ModeMulti || c.Learn != LearnOne),
		"a node cannot join in mode %v with learners %v: need %v and %v", c.Mode, c.Learn, ModeMulti, LearnOne)
	fault(c.HeartbeatTicks < 1, "heartbeat every %d ticks: need 1 or more", c.HeartbeatTicks)
	fault(c.ElectionTicks < 3*c.HeartbeatTicks,
		"election timeout of %d ticks: need at least three heartbeats (%d ticks)", c.ElectionTicks, 3*c.HeartbeatTicks)
	fault(c.SilenceTicks != 0 && (c.SilenceTicks < 3*c.HeartbeatTicks || c.SilenceTicks > c.ElectionTicks),
		"minimum election timeout of %d ticks: need between three heartbeats (%d ticks) and %d ticks",
		c.SilenceTicks, 3*c.HeartbeatTicks, c.ElectionTicks)
	fault(c.RetransmitTicks < 1, "retransmission after %d ticks: need 1 or more", c.RetransmitTicks)
	fault(int(c.Mode) >= len(modeNames), "mode %d: need 0 to %d", c.Mode, len(modeNames)-1)
	fault(int(c.Backoff) >= len(backoffNames), "back-off %d: need 0 to %d", c.Backoff, len(backoffNames)-1)
	fault(c.Learn < LearnAll || int(c.Learn) > len(c.Nodes), "a set of %d learners: need 1 to %d", c.Learn,
		len(c.Nodes))
	fault(c.HoleTicks < 1, "hole timeout of %d ticks: need 1 or more", c.HoleTicks)
	fault(c.StallTicks < 1, "disk stall timeout of %d ticks: need 1 or more", c.StallTicks)
	fault(c.HangTicks < c.ElectionTicks, "state machine timeout of %d ticks: need at least the election timeout of %d",
		c.HangTicks, c.ElectionTicks)
	fault(c.ApplyLagMax < 1, "apply lag of %d slots: need 1 or more", c.ApplyLagMax)
	fault(c.PromiseBytes < 1 || c.PromiseBytes > wire.PromiseBytesMax, "promise parts of %d bytes: need 1 to %d",
		c.PromiseBytes, wire.PromiseBytesMax)
	fault(c.LogBytesMax < 1 || c.AheadBytesMax < 1 ||
		c.PromiseTotalMax < 1, "LogBytesMax %d, AheadBytesMax %d, PromiseTotalMax %d: each must be 1 or more",
		c.LogBytesMax, c.AheadBytesMax, c.PromiseTotalMax)
	fault(c.Lease < 0 || c.Lease > wire.LeaseSpanMax, "leases of %d ns: need 0 to %d", c.Lease,
		int64(wire.LeaseSpanMax))
	fault(c.Lease > 0 && (c.LeaseDrift < 0 || c.LeaseDrift >= c.Lease),
		"leases of %d ns with a drift of %d ns: need less than the lease", c.Lease, c.LeaseDrift)
	c.checkAuxiliary(fault)
	if len(c.Nodes) > 0 && !c.Join && int(c.Mode) < len(modeNames) {
		errs = append(errs, c.Quorums.CheckIn(c.Mode, len(c.Nodes)))
	}
	return errors.Join(errs...)
}

// isAuxiliary reports whether node n is an auxiliary.
func (c *Config) isAuxiliary(n wire.NodeID) bool { return slices.Contains(c.Auxiliary, n) }

// CheckAuxiliary runs only the checks of Validate that concern auxiliary nodes.
func (c Config) CheckAuxiliary() error {
	c = c.WithDefaults()
	var errs []error
	c.checkAuxiliary(func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf("paxos: "+format, args...))
		}
	})
	return errors.Join(errs...)
}

// checkAuxiliary validates Config.Auxiliary. It calls fault for each rule, with bad set if the rule is broken.
// c must have its defaults applied.
func (c Config) checkAuxiliary(fault func(bad bool, format string, args ...any)) {
	if len(c.Auxiliary) == 0 {
		return
	}
	for i, a := range c.Auxiliary {
		fault(!slices.Contains(c.Nodes, a), "auxiliary node %d is not among the nodes %v", a, c.Nodes)
		fault(i > 0 && a <= c.Auxiliary[i-1], "auxiliary nodes %v: need ascending order without repeats", c.Auxiliary)
	}
	n, mains := len(c.Nodes), len(c.Nodes)-len(c.Auxiliary)
	need := c.Quorums.of(n).Accept
	fault(mains < 1, "all of %d nodes are auxiliary: need one that keeps the state and leads", n)
	fault(mains >= 1 && mains != need, "%d main nodes and %d auxiliary ones, of which %d must vote: "+
		"the number of main nodes must equal the quorum size; "+
		"with fewer the auxiliaries would always vote, and with more they would hardly ever be used",
		mains, len(c.Auxiliary), need)
	fault(c.Mode != ModeMulti, "auxiliary nodes in mode %v: they are supported only in mode %v", c.Mode, ModeMulti)
	fault(c.Learn != LearnOne, "auxiliary nodes with learners %v: need %v", c.Learn, LearnOne)
	fault(c.Lease != 0, "auxiliary nodes with leases of %d ns: not supported together", c.Lease)
	fault(c.Join, "a node cannot join a cluster with auxiliary nodes")
	fault(c.SuspectTicks < 2*c.HeartbeatTicks,
		"main node timeout (SuspectTicks) of %d ticks: need at least two heartbeats (%d ticks)", c.SuspectTicks,
		2*c.HeartbeatTicks)
}

// ParseAuxiliary is the inverse of FormatAuxiliary. It accepts node IDs in ascending order, as in "4,5", or "none".
func ParseAuxiliary(s string) (nodes []wire.NodeID, err error) {
	if s == "none" {
		return nil, nil
	}
	for word := range strings.SplitSeq(s, ",") {
		n, err := strconv.ParseUint(word, 10, 32)
		if err != nil || n == 0 || len(nodes) > 0 && wire.NodeID(n) <= nodes[len(nodes)-1] {
			return nil, fmt.Errorf("paxos: auxiliary nodes %q: need none, or ids in ascending order, as in 4,5", s)
		}
		nodes = append(nodes, wire.NodeID(n))
	}
	return nodes, nil
}

// FormatAuxiliary returns the node IDs separated by commas, or "none" if there are none.
func FormatAuxiliary(nodes []wire.NodeID) string {
	if len(nodes) == 0 {
		return "none"
	}
	words := make([]string, len(nodes))
	for i, n := range nodes {
		words[i] = strconv.FormatUint(uint64(n), 10)
	}
	return strings.Join(words, ",")
}
