package engine

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// ErrTransfer is returned when leadership cannot be transferred to the given node. The error text gives the reason.
// Nothing has changed.
var ErrTransfer = errors.New("engine: leadership not transferred")

// Transfer transfers leadership to another member, for example before maintenance, and returns once that member is the
// leader. It must be called on the leader. In-flight commands complete normally, and new ones are not accepted for some
// tens of milliseconds. There is no need to call Transfer before Close, because the other nodes then elect a new leader
// immediately.
//
// It returns ErrTransfer, ErrClosed, ctx.Err(), or a *NotLeaderError if a different node is now the leader; the call
// can be repeated there.
func (g *Group) Transfer(ctx context.Context, to wire.NodeID) error {
	election := g.node.c.Tick * time.Duration(g.node.c.ElectionTicks)
	tick := time.NewTicker(transferPollInterval)
	defer tick.Stop()
	for asked := (time.Time{}); ; {
		switch now := wire.NodeID(g.leader.Load()); now {
		case to:
			return nil
		case 0:
		case g.node.c.Node:
			if time.Since(asked) < election {
				break
			}
			// This is the first attempt, or the previous one timed out because a message was lost or the target did not
			// win the election.
			done := make(chan error, 1)
			if !g.mailbox.PutUrgent(event{kind: eventTransfer, peer: to, onTransfer: func(err error) { done <- err }}) {
				return ErrClosed
			}
			if err := <-done; err != nil {
				return err
			}
			asked = time.Now()
		default:
			return &NotLeaderError{Leader: now, Addr: g.addr(now)} // a third node leads
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-g.node.stopping:
			return ErrClosed
		}
	}
}

// transferPollInterval is how often Transfer checks which node is the leader.
const transferPollInterval = 2 * time.Millisecond

// transfer asks the core to start a leadership transfer and passes the outcome to the callback.
func (l *loop) transfer(to wire.NodeID, report func(error)) {
	outcome, err := l.core.Transfer(to)
	var no *paxos.TransferError
	switch {
	case errors.As(err, &no):
		report(fmt.Errorf("%w: %s", ErrTransfer, no.Reason))
	case outcome == paxos.NotLeader:
		id := wire.NodeID(l.core.Status().Leader)
		report(&NotLeaderError{Leader: id, Addr: l.g.addr(id)})
	default:
		report(nil)
	}
}

// transferTimeout limits the duration of the "transfer N" admin operation.
const transferTimeout = 5 * time.Second

// transferAdmin handles the "transfer N" admin operation. It calls answer exactly once.
func (g *Group) transferAdmin(arg string, answer func(wire.Status, any)) {
	refuse := func(s wire.Status, err error) { answer(s, map[string]string{"error": err.Error()}) }
	to, err := strconv.ParseUint(arg, 10, 32)
	if err != nil || to == 0 {
		refuse(wire.StatusInvalid, fmt.Errorf("transfer %.20q: need a node id of 1 or more", arg))
		return
	}
	if !g.spawn(func() {
		ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
		defer cancel()
		switch err := g.Transfer(ctx, wire.NodeID(to)); {
		case err == nil:
			answer(wire.StatusOK, map[string]uint64{"leader": to})
		case errors.Is(err, ErrNotLeader):
			refuse(wire.StatusNotLeader, err)
		case errors.Is(err, ErrTransfer):
			refuse(wire.StatusInvalid, err)
		default:
			refuse(wire.StatusBusy, err)
		}
	}) {
		refuse(wire.StatusClosed, ErrClosed)
	}
}
