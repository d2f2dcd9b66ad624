package client

import (
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// These bits in a request ID mark a request to open a session, or a query. Blocks of commands have neither bit, and
// their IDs count up from 1.
const (
	openBit  = 1 << 63
	queryBit = 1 << 62

	// closeID is the ID of the request that closes a session. Its reply is ignored.
	closeID = queryBit - 1
)

// sendControlBlock sends a block without commands, which opens or closes a session. It reports whether the connection
// accepted the frame. mu must be held.
func (c *Client) sendControlBlock(l *link, request uint64, session wire.SessionID, nonce wire.Seq) bool {
	f := wire.NewPropose(wire.BlockHeaderSize)
	f.SetBytes(wire.AppendBlockHeader(f.Bytes(), session, nonce, 0, 0, 0))
	wire.SealPropose(f, c.c.Cluster, c.c.Group, request, 0)
	return l.conn.Send(f)
}

// openSession requests a session if the client needs one. mu must be held.
func (c *Client) openSession(now int64) {
	if c.session != 0 || c.readOnly || c.closedErr() != nil {
		return
	}
	if c.openID == 0 {
		c.openings++
		c.openID = openBit | c.openings
	}
	if c.link != nil && !c.paused {
		c.sendOpen(now)
	}
}

// sendOpen sends the request that opens the session. A resend may open a second session, which openReply then closes.
// mu must be held.
func (c *Client) sendOpen(now int64) {
	c.openSent = 0
	if !c.sendControlBlock(c.link, c.openID, 0, wire.Seq(now)) {
		c.pause(now)
		return
	}
	c.openSent = max(now, 1)
	c.arm(now + c.link.attemptTimeout)
}

// openReply handles the reply to a session-open request. mu must be held.
func (c *Client) openReply(l *link, r *wire.Reply, now int64) {
	if r.Status == wire.StatusOK && r.Session != 0 {
		if r.Request != c.openID {
			c.sendControlBlock(l, closeID, r.Session, 0) // close the duplicate session
			return
		}
		c.session, c.nextSeq, c.openID, c.openSent = r.Session, 1, 0, 0
		c.stats.Sessions++
		c.pauseStep, c.unproven = c.c.RetryMin, false
		if c.clusterUUID == "" {
			// Ask for the cluster UUID again, because it may have been chosen since the node's last answer.
			l.hello()
		}
		c.ready()
		c.flush()
		return
	}
	if r.Request != c.openID {
		return
	}
	c.openSent = 0
	switch r.Status {
	case wire.StatusForbidden:
		c.readOnly, c.openID = true, 0 // a read-only client needs no session
		c.ready()
	case wire.StatusNotLeader:
		c.detach(l, r.Leader)
	case wire.StatusUnknown, wire.StatusClosed:
		c.detach(l, 0)
	default:
		if r.Status == wire.StatusBusy {
			c.stats.Busy++
		}
		if r.Status != wire.StatusBusy || len(r.Results) > 0 {
			c.lastErr = refusal(r)
		}
		c.pause(now)
	}
}

// ready unblocks Dial, which waits until the client is ready for use. mu must be held.
func (c *Client) ready() {
	if !c.isReady() {
		close(c.opened)
	}
}

// isReady reports whether the client has become ready for use. mu must be held.
func (c *Client) isReady() bool {
	return await.Closed(c.opened)
}

// sessionGone handles a reply saying that the session of b no longer exists. mu must be held; it is released while
// callbacks run.
//
// Such a reply means that the latest send of b was not executed. If an earlier send may have been executed, b fails
// with ErrUnknown, because resending it in a new session could execute it twice. Otherwise b is queued for the new
// session. This function handles only b; the other in-flight blocks get their own replies.
func (c *Client) sessionGone(l *link, b *block, r *wire.Reply, now int64) {
	if c.session == b.session && c.unproven {
		c.mu.Unlock()
		c.failClusterChanged()
		c.mu.Lock()
		return
	}
	if c.session == b.session {
		c.session = 0
		c.openSession(now)
	}
	if b.maybe {
		c.complete(l, b, r, errGoneSent, now)
		return
	}
	c.removeFromWindow(b)
	b.unseal()
	c.queue.push(b)
	c.flush()
}
