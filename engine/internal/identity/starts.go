package identity

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// startsSkipped is added to the start count when a node completes recovery. Otherwise a peer that was down in the
// meantime could remember a higher count than the restored copy has, and would send the node into recovery again.
const startsSkipped = 1 << 20

// Started is called when a node that was opened with Config.Loading has loaded its data. The start is counted once a
// peer has judged it and the verdict is saved. If failed or isolated starts counted too, they could raise an outdated
// copy's count past the value that the peers remember, and the peers would not notice the rollback.
func (b *Registry) Started() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.uncounted && !b.copied {
		b.uncounted, b.unjudged = false, true
	}
}

// postponeCount undoes this start's increment of the start count, until countStart saves it. That is needed
// while the node loads its data, while it runs on an unconfirmed copy, and while its disk is full. Meanwhile the node
// exchanges no frames, and its peers do not record its count. Otherwise they would see the same count again after a
// restart, and mistake the directory for an outdated copy.
func (st *state) postponeCount() {
	if !st.uncounted {
		st.uncounted = true
		st.own.starts--
	}
}

// countStart increments and saves the start count, if postponeCount has deferred that. If the write fails, the node
// keeps waiting and the next call tries again.
func (d *decision) countStart() {
	if d.uncounted && d.put(func(r *record) { r.starts++ }) == nil {
		d.uncounted, d.copied = false, false
		if !d.behind {
			d.actions = append(d.actions, actMarkHome)
		}
	}
}

// judged counts the start, if it was waiting for a peer's verdict (see Started).
func (d *decision) judged() {
	if d.unjudged {
		d.uncounted, d.unjudged = true, false
		d.countStart()
	}
}

// retryStart tries again to count a start that was postponed.
func (d *decision) retryStart() {
	if d.confirmCopy(); !d.copied { // normally a handshake confirms a copy, but a node without peers has none
		d.countStart()
	}
}

// meetUncounted handles a peer that has yet to save the start count that it shows. Review records that count later. An empty
// peer may vote before then, so its directory is recorded now. Otherwise it would pass as new if it were wiped.
func (d *decision) meetUncounted(peer wire.NodeID, s transport.Standing) error {
	_, met := d.own.met[peer]
	unsaved := s.Starts <= 1 // the peer's disk has been full since its first start, so its directory ID may change
	if met || hasData(s) || unsaved {
		return nil
	}
	return d.put(func(r *record) { r.meet(peer, meeting{s.Directory, s.Starts - 1, s.Life}) })
}
