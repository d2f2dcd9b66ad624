package engine

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// tally is a state machine that counts how often each command has been executed. A command's result is "text:count". A
// query for a text returns its count. The result of "large N" is N MiB of zeros.
type tally struct {
	counts map[string]uint64
	hash   uint64
	gate   func() // if set, called at the start of Apply
}

func newTally(wire.GroupID) StateMachine { return &tally{counts: map[string]uint64{}} }

func (m *tally) Apply(s wire.Slot, b wire.Batch, out *Replies) {
	if m.gate != nil {
		m.gate()
	}
	m.hash = m.hash*31 + uint64(s) + uint64(crc32.ChecksumIEEE(b.Payload()))
	for bi := b.Blocks(); ; {
		blk, ok := bi.Next()
		if !ok {
			return
		}
		for ci := blk.Commands(); ; {
			cmd, ok := ci.Next()
			if !ok {
				break
			}
			m.counts[string(cmd)]++
			if mib, ok := bytes.CutPrefix(cmd, []byte("large ")); ok {
				n, _ := strconv.Atoi(string(mib))
				out.Append(make([]byte, n<<20))
				continue
			}
			out.Append(fmt.Appendf(nil, "%s:%d", cmd, m.counts[string(cmd)]))
		}
	}
}

func (m *tally) Query(dst, req []byte) ([]byte, error) {
	if string(req) == "fail" {
		return nil, errors.New("told to fail")
	}
	if string(req) == "slow" {
		time.Sleep(time.Second)
	}
	return fmt.Appendf(dst, "%d", m.counts[string(req)]), nil
}

func (m *tally) StateHash() uint64 { return m.hash }

type tallyView struct {
	Counts map[string]uint64
	Hash   uint64
}

func (m *tally) Snapshot() (Snapshot, error) { return &tallyView{maps.Clone(m.counts), m.hash}, nil }

func (v *tallyView) WriteTo(w io.Writer) (int64, error) {
	p, err := json.Marshal(v)
	if err != nil {
		return 0, err
	}
	n, err := w.Write(p)
	return int64(n), err
}

func (v *tallyView) Release() { v.Counts = nil }

func (m *tally) Restore(src io.Reader) error {
	var v tallyView
	if err := json.NewDecoder(src).Decode(&v); err != nil {
		return err
	}
	m.counts, m.hash = v.Counts, v.Hash
	return nil
}

// null is a state machine that only counts commands and returns empty results.
type null struct{ commands int }

func (m *null) Apply(_ wire.Slot, b wire.Batch, out *Replies) {
	m.commands += b.Commands()
	out.AppendEmpty(b.Commands())
}
func (m *null) Query(dst, _ []byte) ([]byte, error) {
	return binary.AppendUvarint(dst, uint64(m.commands)), nil
}
func (m *null) Snapshot() (Snapshot, error) { return nullView{}, nil }
func (m *null) Restore(io.Reader) error     { return nil }

type nullView struct{}

func (nullView) WriteTo(io.Writer) (int64, error) { return 0, nil }
func (nullView) Release()                         {}

var (
	eventually = testcluster.Eventually
	testLogger = testcluster.Logger
)

// virtual returns a subtest that runs in virtual time.
func virtual(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { synctest.Test(t, test) }
}

// virtualUnless is like virtual, but keeps the real clock for a test over TCP.
func virtualUnless(tcp bool, test func(*testing.T)) func(*testing.T) {
	if tcp {
		return test
	}
	return virtual(test)
}

// cluster is a test cluster of Nodes.
type cluster struct {
	*testcluster.Cluster[*Node]
	config func(*Config) // adjusts each node's Config; may be nil
	logger *slog.Logger
	moved  wire.NodeID // the last node to change its address; its pre-votes get no answer until the others know it
}

// newCluster starts a cluster of size nodes. If config is not nil, it is applied to a node's Config before every start.
//
// Without TCP, call it inside synctest.Test, so that a busy machine cannot cause an election or a timeout. Virtual time
// stops while any goroutine computes, waits for a mutex or does I/O.
func newCluster(t testing.TB, size int, tcp bool, config func(*Config)) *cluster {
	t.Helper()
	c := &cluster{config: config, logger: testLogger(t)}
	testcluster.CheckReleased(t)
	c.Cluster = testcluster.New(t, size, tcp, c.boot)
	return c
}

func (c *cluster) boot(s testcluster.NodeConfig) (*Node, error) {
	cfg := Config{
		Node: s.Node, Cluster: 77, Members: s.Members, Dir: s.Dir, Bootstrap: s.Bootstrap,
		NewStateMachine: newTally, Logger: c.logger, Listener: s.Listener, Transport: s.Transport,
		SegmentBytes: 1 << 20,
		Tick:         4 * time.Millisecond, ElectionTicks: 20, Seed: uint64(s.Node),
	}
	if c.config != nil {
		c.config(&cfg)
	}
	if cfg.FS == nil { // on a real disk, tolerate slow syncs so that the leader does not step down
		cfg.stallTicks = 1000
	}
	return Open(cfg)
}

// trimmed writes until every running node has trimmed its log past the given slot. A peer that needs that slot can then
// catch up only from a snapshot.
//
// Waiting is not enough: a node keeps its log for a peer that has fetched from it recently, and does not try to trim it
// again before its next snapshot or commit.
func (c *cluster) trimmed(at wire.Slot) {
	c.T.Helper()
	eventually(c.T, "the logs are trimmed", func() bool {
		for _, n := range c.Nodes {
			if n.Group(1).Status().Trimmed <= at {
				c.propose(strings.Repeat("t", 1<<10))
				return false
			}
		}
		return true
	})
	for _, n := range c.Nodes {
		n.links.Discard() // the queue for a node that has only just stopped may still hold the slots
	}
}

// leader waits until a node leads group 1 and no other node is campaigning with a higher ballot, and returns that node.
// Over TCP it also waits for pre-votes to end, because a node whose connections came up late may still win its own.
func (c *cluster) leader() *Node { return c.leaderOf(1) }

func (c *cluster) leaderOf(g wire.GroupID) (leader *Node) {
	c.T.Helper()
	eventually(c.T, "a leader", func() bool {
		leader = nil
		var ballot, rival wire.Ballot
		for _, n := range c.Nodes {
			switch s := n.Group(g).Status(); {
			case s.Role == "leader" && s.Ballot > ballot:
				leader, ballot = n, s.Ballot
			case s.Role == "preparing":
				rival = max(rival, s.Ballot)
			case s.Role == "probing" && c.Net == nil && n.c.Node != c.moved:
				return false
			}
		}
		return ballot > rival
	})
	return leader
}

// followers returns the running nodes other than n.
func (c *cluster) followers(n *Node) (f []*Node) {
	for id := range c.Members {
		if m := c.Nodes[id]; m != nil && m != n {
			f = append(f, m)
		}
	}
	return f
}

// propose retries cmd on the current leader until it succeeds. The command may be executed more than once.
func (c *cluster) propose(cmd string) string {
	c.T.Helper()
	var result []byte
	eventually(c.T, "proposing "+cmd, func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		var err error
		result, err = c.leader().Group(1).Propose(ctx, []byte(cmd))
		return err == nil
	})
	return string(result)
}

// equal waits until all running replicas of a group have the same state at the same slot, and returns it.
func (c *cluster) equal(g wire.GroupID) (s Status) {
	c.T.Helper()
	eventually(c.T, "equal replicas", func() bool {
		first := true
		for _, n := range c.Nodes {
			st := n.Group(g).Status()
			if first {
				s, first = st, false
			}
			if st.Applied != s.Applied || st.StateHash != s.StateHash || st.Commands != s.Commands ||
				st.Sessions != s.Sessions {
				return false
			}
		}
		return true
	})
	return s
}

// outcome is a copy of a Result that stays valid after Complete returns.
type outcome struct {
	wire.Reply
	texts []string
}

func (o outcome) String() string {
	return fmt.Sprintf("%v at %d: %s", o.Status, o.Slot, strings.Join(o.texts, " "))
}

// proposeBlock proposes a block and waits for its result. ErrBusy and ErrClosed from ProposeBlock are converted to
// statuses.
func proposeBlock(t testing.TB, g *Group, id wire.SessionID, first, acked wire.Seq, cmds ...string) outcome {
	t.Helper()
	ch := make(chan outcome, 2)
	err := g.ProposeBlock(encodeBlock(id, first, acked, cmds...), CompletionFunc(func(r *Result) {
		o := outcome{Reply: r.Reply}
		if r.Status == wire.StatusOK {
			for it := r.Iter(); ; {
				p, ok := it.Next()
				if !ok {
					break
				}
				o.texts = append(o.texts, string(p))
			}
		}
		o.Results = nil
		ch <- o
	}))
	switch {
	case errors.Is(err, ErrBusy):
		return outcome{Reply: wire.Reply{Status: wire.StatusBusy}}
	case errors.Is(err, ErrClosed):
		return outcome{Reply: wire.Reply{Status: wire.StatusClosed}}
	case err != nil:
		t.Fatal(err)
	}
	select {
	case o := <-ch:
		return o
	case <-time.After(30 * time.Second):
		t.Fatal("a block was never answered")
	}
	panic("unreachable")
}

func encodeBlock(id wire.SessionID, first, acked wire.Seq, cmds ...string) *wire.Buffer {
	var body []byte
	for _, c := range cmds {
		body = wire.AppendCommand(body, []byte(c))
	}
	p := wire.AppendBlockHeader(nil, id, first, acked, len(cmds), len(body))
	return wire.GetCopy(append(p, body...))
}

// openSession opens a session on the current leader.
func (c *cluster) openSession() (id wire.SessionID) {
	c.T.Helper()
	eventually(c.T, "a session", func() bool {
		o := proposeBlock(c.T, c.leader().Group(1), 0, 4711, 0)
		id = o.Session
		return o.Status == wire.StatusOK
	})
	return id
}

// retry resends a session's block to the current leader until it succeeds.
func (c *cluster) retry(id wire.SessionID, first, acked wire.Seq, cmds ...string) (o outcome) {
	c.T.Helper()
	eventually(c.T, "an answer", func() bool {
		o = proposeBlock(c.T, c.leader().Group(1), id, first, acked, cmds...)
		return o.Status == wire.StatusOK
	})
	return o
}

// commands16 appends a block of count 16-byte commands to f.
func commands16(f *wire.Buffer, id wire.SessionID, first wire.Seq, count int) {
	f.SetBytes(wire.AppendBlockHeader(f.Bytes(), id, first, first, count, count*17))
	var cmd [16]byte
	for range count {
		f.SetBytes(wire.AppendCommand(f.Bytes(), cmd[:]))
	}
}
