package conform_test

import (
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/test/conform"
)

// Fast is a minimal single-decree Fast Paxos (Lamport, 2006), written like Toy. It starts with a fast round opened by
// node 1. The coordinator is the node that started the highest round. It recovers an undecided fast round with the
// classic round just above it. For simplicity it does so only on a timeout, and always runs phase 1.
type Fast struct {
	nodes   []*fastNode
	net     []fastMessage
	mistake FastMistake
}

// FastMistake is a known bug in implementations of Fast Paxos.
type FastMistake int

// These are the mistakes that Fast can make.
const (
	FastNone          FastMistake = iota
	FastMajority                  // requires a majority of reports to keep a value; the fast rule needs fewer
	FastFirst                     // picks the first value reported
	FastOwnValue                  // ignores the votes that promises report
	FastQuorumSmall               // treats a majority as a fast quorum
	FastVotesTwice                // votes for every value received in a fast round
	FastNoPhase1                  // opens a new round without waiting for phase 1
	FastToldEarly                 // sends a vote before it is durable
	FastNeverSettled              // never recovers from a collision
	FastThroughLeader             // routes values through the coordinator, as in classic Paxos
	fastMistakes
)

var fastNames = [fastMistakes]string{
	"none", "value picked by majority", "value reported first", "own value always", "a majority is a fast quorum",
	"two votes in a round",
	"any before phase 1", "told before sync", "collision never settled", "values through the coordinator",
}

func (m FastMistake) String() string { return fastNames[m] }

// FastMistakes returns every mistake except FastNone.
func FastMistakes() (all []FastMistake) {
	for m := FastNone + 1; m < fastMistakes; m++ {
		all = append(all, m)
	}
	return all
}

// fastRound is a ballot. A node's classic round is ordered immediately after its fast round with the same counter.
type fastRound struct {
	counter, node int
	classic       bool
}

func (r fastRound) number() uint64 {
	n := uint64(r.counter)<<32 | uint64(r.node)<<1
	if r.classic {
		n++
	}
	return n
}

func (r fastRound) recovery() fastRound { return fastRound{r.counter, r.node, true} }

type fastVote struct {
	at    fastRound
	value string
}

type fastState struct {
	promised fastRound
	vote     fastVote
}

type fastMessage struct {
	kind     conform.Kind // Other stands for the Any message
	from, to int
	at       fastRound
	vote     fastVote // the acceptor's last vote, in a promise
	value    string
}

type fastNode struct {
	t       *Fast
	id      int
	up      bool
	now     fastState
	disk    fastState
	waiting []fastMessage
	want    string    // value to offer in the next open round
	open    fastRound // highest fast round in which the node may offer values

	// Coordinator state.
	leads    fastRound // the fast round that this node coordinates
	at       fastRound // round for which promises are being collected, or zero
	promises map[int]fastVote
	order    []int // nodes that have promised, in order of arrival
	asks     fastMessage

	votes   map[fastRound]map[string]map[int]bool
	learned string
}

var _ conform.Cluster = (*Fast)(nil)

// NewFastToy returns a cluster of n nodes that all make mistake m.
func NewFastToy(n int, m FastMistake) *Fast {
	t := &Fast{mistake: m}
	first := fastRound{counter: 1, node: 1}
	for id := 1; id <= n; id++ {
		nd := &fastNode{t: t, id: id, disk: fastState{promised: first}}
		t.nodes = append(t.nodes, nd)
		nd.start()
		nd.open = first
	}
	t.nodes[0].leads = first
	return t
}

func (t *Fast) is(m FastMistake) bool { return t.mistake == m }

func (t *Fast) majority() int { return len(t.nodes)/2 + 1 }

// quorum returns the number of votes that choose a value in round r.
func (t *Fast) quorum(r fastRound) int {
	if r.classic || t.is(FastQuorumSmall) {
		return t.majority()
	}
	return (3*len(t.nodes) + 3) / 4
}

func (n *fastNode) start() {
	*n = fastNode{
		t: n.t, id: n.id, up: true, now: n.disk, disk: n.disk,
		promises: map[int]fastVote{}, votes: map[fastRound]map[string]map[int]bool{},
	}
}

// send queues m until the node's writes are durable.
func (n *fastNode) send(m fastMessage) {
	m.from = n.id
	if n.t.is(FastToldEarly) && m.kind == conform.Accepted && m.to != n.id {
		n.t.net = append(n.t.net, m)
		return
	}
	n.waiting = append(n.waiting, m)
}

// sendAll sends m to every node immediately. The node's own copy bypasses the network.
func (n *fastNode) sendAll(m fastMessage) {
	m.from = n.id
	for _, other := range n.t.nodes {
		if m.to = other.id; m.to == n.id {
			n.step(m)
		} else {
			n.t.net = append(n.t.net, m)
		}
	}
}

// offer sends the node's pending value to the acceptors if a round is open.
func (n *fastNode) offer() {
	if n.want == "" || n.open.counter == 0 || n.open.number() < n.now.promised.number() {
		return
	}
	m := fastMessage{kind: conform.Accept, at: n.open, value: n.want}
	n.want = ""
	if n.t.is(FastThroughLeader) && n.open.node != n.id {
		m.from, m.to, m.kind = n.id, n.open.node, conform.Other
		n.t.net = append(n.t.net, m)
		return
	}
	n.sendAll(m)
}

func (n *fastNode) step(m fastMessage) {
	if m.at.number() < n.now.promised.number() {
		return
	}
	switch m.kind {
	case conform.Prepare:
		n.now.promised = m.at
		n.send(fastMessage{kind: conform.Promise, to: m.from, at: m.at, vote: n.now.vote})
	case conform.Promise:
		n.onPromise(m)
	case conform.Accept:
		n.onAccept(m)
	case conform.Accepted:
		n.count(m)
	case conform.Other:
		if m.value != "" { // a value forwarded because of FastThroughLeader
			n.sendAll(fastMessage{kind: conform.Accept, at: m.at, value: m.value})
			return
		}
		n.now.promised, n.open = m.at, m.at
		n.offer()
	}
}

func (n *fastNode) onAccept(m fastMessage) {
	n.now.promised = m.at
	voted := n.now.vote.at == m.at
	if voted && n.now.vote.value != m.value && !n.t.is(FastVotesTwice) {
		return // the node has already voted in this round
	}
	n.now.vote = fastVote{m.at, m.value}
	for _, other := range n.t.nodes {
		n.send(fastMessage{kind: conform.Accepted, to: other.id, at: m.at, value: m.value})
	}
}

func (n *fastNode) count(m fastMessage) {
	if n.votes[m.at] == nil {
		n.votes[m.at] = map[string]map[int]bool{}
	}
	if n.votes[m.at][m.value] == nil {
		n.votes[m.at][m.value] = map[int]bool{}
	}
	n.votes[m.at][m.value][m.from] = true
	if len(n.votes[m.at][m.value]) >= n.t.quorum(m.at) && n.learned == "" {
		n.learned = m.value
	}
}

// lead starts a fast round. After phase 1, the node proposes a value that may have been chosen, or else opens the round
// to any value.
func (n *fastNode) lead() {
	counter := n.now.promised.counter + 1
	n.leads = fastRound{counter: counter, node: n.id}
	n.ask(n.leads)
	if n.t.is(FastNoPhase1) {
		n.now.promised = n.leads
		n.sendAll(fastMessage{kind: conform.Other, at: n.leads})
	}
}

// ask starts phase 1 of a round.
func (n *fastNode) ask(at fastRound) {
	n.at, n.promises, n.order = at, map[int]fastVote{}, nil
	n.sendAll(fastMessage{kind: conform.Prepare, at: at})
}

func (n *fastNode) onPromise(m fastMessage) {
	if _, has := n.promises[m.from]; m.at != n.at || has {
		return
	}
	n.promises[m.from] = m.vote
	n.order = append(n.order, m.from)
	if len(n.order) != n.t.majority() {
		return
	}
	v, ok := n.pick()
	switch {
	case ok: // Use the classic round, in which acceptors can vote for no other value.
		n.asks = fastMessage{kind: conform.Accept, at: n.at.recovery(), value: v}
		n.sendAll(n.asks)
	case !n.at.classic:
		n.sendAll(fastMessage{kind: conform.Other, at: n.at})
	}
}

// pick returns the value to propose (Fast Paxos, section 3.1, O4). Among the reported votes of the highest round, it
// picks the value that may have been chosen, or any value if none qualifies. ok is false if no votes were reported.
func (n *fastNode) pick() (v string, ok bool) {
	highest := fastRound{}
	for _, id := range n.order {
		if p := n.promises[id]; p.value != "" && p.at.number() > highest.number() {
			highest = p.at
		}
	}
	var values []string
	count := map[string]int{}
	for _, id := range n.order {
		if p := n.promises[id]; p.value != "" && p.at == highest {
			if count[p.value]++; count[p.value] == 1 {
				values = append(values, p.value)
			}
		}
	}
	if len(values) == 0 {
		return "", false
	}
	if n.t.is(FastOwnValue) && !highest.classic {
		return n.now.vote.value, n.now.vote.value != ""
	}
	best := slices.MaxFunc(values, func(a, b string) int { return cmp.Compare(count[a], count[b]) })
	// A chosen value has a fast quorum of votes. Even if every node that did not report voted for it, this many
	// reported votes remain.
	need := n.t.quorum(highest) - (len(n.t.nodes) - len(n.order))
	if n.t.is(FastMajority) {
		need = n.t.majority()
	}
	if highest.classic || count[best] >= need && !n.t.is(FastFirst) {
		return best, true
	}
	return values[0], true
}

// Propose implements conform.Cluster.
func (t *Fast) Propose(id int, value string) {
	n := t.nodes[id-1]
	n.want = value
	n.offer()
}

// Again implements conform.Cluster: the node becomes the coordinator of a new round.
func (t *Fast) Again(id int) { t.nodes[id-1].lead() }

// Net implements conform.Cluster.
func (t *Fast) Net() (all []conform.Message) {
	for _, m := range t.net {
		all = append(all, conform.Message{
			From: m.from, To: m.to, Kind: m.kind, Slot: slot, Round: m.at.number(), Fast: !m.at.classic, Value: m.value,
		})
	}
	return all
}

// Deliver implements conform.Cluster.
func (t *Fast) Deliver(i int) {
	m := t.net[i]
	t.Drop(i)
	t.dispatch(m)
}

// Drop implements conform.Cluster.
func (t *Fast) Drop(i int) { t.net = slices.Delete(t.net, i, i+1) }

// Repeat implements conform.Cluster.
func (t *Fast) Repeat(i int) { t.dispatch(t.net[i]) }

func (t *Fast) dispatch(m fastMessage) {
	if n := t.nodes[m.to-1]; n.up {
		n.step(m)
	}
}

// Sync implements conform.Cluster.
func (t *Fast) Sync(id int) {
	for n := t.nodes[id-1]; n.up; {
		n.disk = n.now
		waiting := n.waiting
		n.waiting = nil
		for _, m := range waiting {
			if m.to == id {
				n.step(m)
			} else {
				t.net = append(t.net, m)
			}
		}
		if len(n.waiting) == 0 {
			return
		}
	}
}

// Crash implements conform.Cluster.
func (t *Fast) Crash(id int) {
	n := t.nodes[id-1]
	n.up, n.waiting = false, nil
}

// Restart implements conform.Cluster.
func (t *Fast) Restart(id int) { t.nodes[id-1].start() }

// Time implements conform.Cluster. Every node resends its last vote. A coordinator that has learned nothing resends its
// pending request or starts to recover its round.
func (t *Fast) Time() {
	for _, n := range t.nodes {
		if !n.up {
			continue
		}
		if n.now.vote.value != "" {
			for _, other := range t.nodes {
				n.send(fastMessage{kind: conform.Accepted, to: other.id, at: n.now.vote.at, value: n.now.vote.value})
			}
		}
		if n.leads.counter == 0 || n.learned != "" || n.now.promised.counter != n.leads.counter ||
			n.now.promised.node != n.id || t.is(FastNeverSettled) {
			continue
		}
		if len(n.order) < t.majority() && n.at.counter != 0 {
			n.sendAll(fastMessage{kind: conform.Prepare, at: n.at})
		} else if n.asks.value != "" {
			n.sendAll(n.asks)
		} else if n.now.vote.value != "" || len(n.votes[n.leads]) > 0 {
			n.ask(n.leads.recovery())
		}
	}
}

// Learned implements conform.Cluster.
func (t *Fast) Learned(id int) map[int]string {
	if v := t.nodes[id-1].learned; v != "" {
		return map[int]string{slot: v}
	}
	return nil
}

// Close implements conform.Cluster.
func (t *Fast) Close() {}
