package explore

import (
	"bytes"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// end checks liveness in a terminal state, in which the scope's elections, values and crashes are used up and no
// message has any further effect. It lifts the scope's bounds and runs the real replicas with working disks and a
// lossless network. They must elect a leader, choose one more value and learn it on every node. Otherwise the protocol
// has reached a dead end.
func (s *search) end(k key) *Violation {
	s.rep.Ends++
	if s.o.Ends < 0 || s.o.Ends > 0 && s.rep.EndsTried >= uint64(s.o.Ends) {
		return nil
	}
	s.rep.EndsTried++
	l := &liveCluster{}
	for i := range s.o.Scope.Nodes {
		n := s.s.materialize(i, k.node(i))
		defer n.close()
		l.nodes = append(l.nodes, &liveNode{r: n.r, records: uint64(len(n.disk) - n.base), learned: n.chosen})
		for _, id := range n.sent {
			m := &s.s.v.messages[id]
			l.net = append(l.net, packet{m.to, m.frame})
		}
	}
	if !l.makesProgress() {
		return &Violation{Property: "END",
			Detail: "no new value is chosen and learned by all nodes, even without further faults"}
	}
	return nil
}

// liveCluster is a cluster that runs without faults and without the scope's bounds.
type liveCluster struct {
	nodes []*liveNode
	net   []packet
}

// last is the value that the liveness check proposes.
const last = "last"

type liveNode struct {
	r       *paxos.Replica
	records uint64
	learned wire.Slot
	has     bool // whether the node has learned the value last
}

type packet struct {
	to    int
	frame []byte
}

// makesProgress runs rounds of deliveries, syncs and ticks, and has any leader propose a new value. It reports whether
// every node learns that value within the time limit.
func (l *liveCluster) makesProgress() bool {
	for range 10 * lateTicks {
		for len(l.net) > 0 {
			p := l.net[0]
			l.net = l.net[1:]
			step(l.nodes[p.to].r, wire.GetCopy(p.frame))
			l.collect(p.to)
		}
		done := true
		for i, n := range l.nodes {
			n.r.Durable(wire.LSN(n.records))
			l.collect(i)
			if n.r.Status().Role == paxos.Leader && n.r.Status().InFlight == 0 && !n.has {
				f := proposal(last)
				if _, outcome := n.r.Propose(f); outcome != paxos.Taken {
					f.Release()
				}
				l.collect(i)
			}
			n.r.Tick()
			l.collect(i)
			done = done && n.has
		}
		if done {
			return true
		}
	}
	return false
}

// collect processes a node's output. It sends messages without waiting for the disk, because the disk syncs within the
// same round.
func (l *liveCluster) collect(i int) {
	n := l.nodes[i]
	out := n.r.Output()
	for _, rec := range out.Records {
		rec.Frame.Release()
	}
	n.records = uint64(out.LastLSN)
	for _, m := range out.Messages {
		l.net = append(l.net, packet{int(m.To) - 1, bytes.Clone(m.Frame.Bytes())})
		m.Frame.Release()
	}
	for _, ch := range out.Chosen {
		n.learned = ch.Slot
		n.has = n.has || payload(ch.Value) == last
		ch.Frame.Release()
	}
	n.r.Applied(n.learned)
}
