package forward

import (
	"context"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// Ask runs an admin operation on a node, and waits for the reply until ctx ends. It passes the Admin frame to send,
// which takes over the reference. The reply must reach Receive or Answer.
func (r *Relay) Ask(ctx context.Context, g wire.GroupID, op string, send func(*wire.Buffer) bool) ([]byte, error) {
	reply := make(chan wire.Control, 1)
	r.mu.Lock()
	r.lastID++
	id := r.lastID
	r.mu.Unlock()
	r.asked.Store(id, reply)
	defer r.asked.Delete(id)
	f := wire.Get(256)
	wire.AppendControl(f, r.cluster, g, 0, &wire.Control{Kind: wire.KindAdmin, Request: id, Text: []byte(op)})
	if !send(f) {
		return nil, api.ErrNotLeader // the frame never left this node
	}
	select {
	case m := <-reply:
		switch m.Status {
		case wire.StatusOK:
			return m.Text, nil
		case wire.StatusNotLeader, wire.StatusClosed:
			return m.Text, api.ErrNotLeader
		case wire.StatusBusy:
			return m.Text, api.ErrBusy
		case wire.StatusInvalid:
			return m.Text, api.ErrInvalid
		}
		return m.Text, api.ErrUnknown
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Tell sends an admin operation to a peer, and ignores the reply.
func (r *Relay) Tell(to wire.NodeID, op string) {
	f := wire.Get(256)
	wire.AppendControl(f, r.cluster, 1, 0, &wire.Control{Kind: wire.KindAdmin, Text: []byte(op)})
	r.Send(to, f)
}

// Answer passes an AdminReply frame to the call of Ask that waits for it, if there is one.
func (r *Relay) Answer(frame []byte) error {
	var m wire.Control
	if err := wire.DecodeControl(frame, &m); err != nil {
		return err
	}
	if reply, ok := r.asked.LoadAndDelete(m.Request); ok {
		m.Text = append([]byte(nil), m.Text...)
		reply.(chan wire.Control) <- m
	}
	return nil
}
