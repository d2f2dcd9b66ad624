package adminapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// This file brings a group's membership to a wanted state, across changes of leader. It uses only the "members"
// admin operation, so the same code serves the command, with leaders of any release, and Group.EnsureMembers.
//
// It is safe to request a change again, because node IDs are never reused. A leader answers "busy" until the previous
// change is complete, and then refuses a change that is in effect. So a refusal, followed by a listing that has the
// change, proves as much as the reply to the request that made it.

const (
	listTimeout   = 2 * time.Second        // how long a node may take to list its members
	retryInterval = 50 * time.Millisecond  // the pause between attempts
	watchInterval = 250 * time.Millisecond // how often to check on the leader while a request awaits its reply
	// lostAfter is how long a request may await its reply while the leader is not seen to work on it. It doubles
	// after each lost request, because a leader first checks the new address, which takes several round trips.
	lostAfter = 3 * time.Second
)

// AskMembers runs an admin operation on one node, for one group. It returns the reply, even with an error. Unless the error
// matches api.ErrNotLeader, api.ErrBusy or api.ErrInvalid, the operation may have run.
type AskMembers func(ctx context.Context, op string) (reply []byte, err error)

// Configuration has the fields of engine.Membership.
type Configuration struct {
	Slot, From   wire.Slot
	Members      map[wire.NodeID]string
	ReadReplicas map[wire.NodeID]string `json:"read_replicas"`
}

// has reports whether c contains the change. It is false for a move, because an address in a listing may come from the
// node's settings instead of the log. A leader accepts a repeated move.
func (c Configuration) has(ch ChangeMembers) bool {
	id := max(ch.Add.Node, ch.Remove, ch.Promote)
	at, votes := c.Members[id]
	readsAt, reads := c.ReadReplicas[id]
	switch {
	case ch.Remove != 0:
		return len(c.Members) > 0 && !votes && !reads
	case ch.ReadReplica:
		return reads && readsAt == ch.Add.Addr
	}
	return votes && (ch.Promote != 0 || at == ch.Add.Addr)
}

// A MemberList is a node's view of a group's members.
type MemberList struct {
	Leader         wire.NodeID
	Configurations []Configuration // the one in effect, followed by one that is only chosen
	Initial        []wire.NodeID   // the initial members; empty if the node does not know them
	Highest        wire.NodeID     // the highest ID that the group has ever had
	Unused         []wire.IDRange  // the IDs below Highest that were never used; nil if the cluster does not track them
	Changing       string          // the change that this leader is making, or ""

	Node wire.NodeID `json:"-"` // the node that answered
	ask  AskMembers
}

// Newest returns the last configuration.
func (l *MemberList) Newest() Configuration { return l.Configurations[len(l.Configurations)-1] }

func (l *MemberList) makes(ch ChangeMembers) bool { return l.Changing == FormatChange(ch) }

// blocks reports whether ch must wait for another change. A removal cancels the node's addition or promotion instead.
func (l *MemberList) blocks(ch ChangeMembers) bool {
	if l.Changing == "" || l.makes(ch) {
		return false
	}
	other, _ := ParseChange(l.Changing)
	return ch.Remove == 0 || ch.Remove != max(other.Add.Node, other.Promote)
}

// Ask runs another admin operation on the node that answered.
func (l *MemberList) Ask(ctx context.Context, op string) ([]byte, error) { return l.ask(ctx, op) }

// ListMembers asks a node for its listing.
func ListMembers(ctx context.Context, node wire.NodeID, ask AskMembers) (*MemberList, error) {
	ctx, cancel := await.WithIdleTimeout(ctx, listTimeout)
	defer cancel()
	reply, err := ask(ctx, "members")
	if errors.Is(err, api.ErrInvalid) {
		return nil, fmt.Errorf("%w: %w", api.ErrInvalid, ChangeReason(reply, err))
	} else if err != nil {
		return nil, err
	}
	return decode(node, ask, reply)
}

func decode(node wire.NodeID, ask AskMembers, reply []byte) (*MemberList, error) {
	l := &MemberList{Node: node, ask: ask}
	if json.Unmarshal(reply, l) != nil || len(l.Configurations) == 0 {
		return nil, fmt.Errorf("node %d sent the invalid response %.100q", node, reply)
	}
	return l, nil
}

// ChangeReason returns the reason that a node gave in its reply for rejecting a request. It returns err if there is none.
func ChangeReason(reply []byte, err error) error {
	var said struct{ Error string }
	if json.Unmarshal(reply, &said) == nil && said.Error != "" {
		return errors.New(said.Error)
	}
	return err
}

// FindMember returns the listing of the group's leader, or another node's listing if none leads. Ensure gives up if the error
// matches api.ErrInvalid, api.ErrClosed or api.ErrRemoved, or is an *api.NotLeaderError.
type FindMember func(ctx context.Context) (*MemberList, error)

func final(err error) bool {
	return errors.Is(err, api.ErrInvalid) || errors.Is(err, api.ErrClosed) || errors.Is(err, api.ErrRemoved) ||
		errors.As(err, new(*api.NotLeaderError))
}

// ChangeResult is the outcome of EnsureMembers.
type ChangeResult struct {
	*MemberList // the latest listing; nil if no node answered

	Unchanged bool // the change was complete before the call
	Unknown   bool // Ensure failed, but the change may be done or may still happen
}

// EnsureMembers returns once the change is in effect and a quorum of the new members has every earlier slot. It retries until
// ctx ends, unless the leader refuses the change with an *api.MembersError.
func EnsureMembers(ctx context.Context, ch ChangeMembers, find FindMember) (r ChangeResult, err error) {
	var (
		first, refuser *MemberList // the listings before the first request, and before one that was just refused
		why            error       // why the last attempt failed
		lost           bool        // a request of this call has an unknown outcome
		open           bool        // a request of another caller may have made the change, or may still make it
		limit          = lostAfter
	)
	defer func() { r.Unknown = err != nil && (lost || open) }()
	for {
		l, err := find(ctx)
		if err == nil {
			r.MemberList, open = l, open || l.Newest().has(ch) || l.makes(ch)
		}
		refusedBy := refuser
		switch refuser = nil; {
		case final(err):
			return r, err
		case err != nil:
		case l.Leader != l.Node:
			err = errors.New("the group has no leader")
		case refusedBy != nil && refusedBy.Node == l.Node && len(l.Configurations) == 1 && !l.makes(ch):
			// The refusal is final.
			if open = false; !l.Newest().has(ch) {
				return r, &api.MembersError{Reason: strings.TrimPrefix(why.Error(), api.ErrMembers.Error()+": ")}
			}
			r.Unchanged = first.Configurations[0].has(ch) && !first.makes(ch)
			return r, nil
		case l.blocks(ch):
			open, err = l.Newest().has(ch), fmt.Errorf("another change is in progress: %s", l.Changing)
		default:
			first = cmp.Or(first, l)
			var reply []byte
			var after *MemberList
			if reply, err = request(ctx, l, ch, find, limit); err == nil {
				after, err = decode(l.Node, l.ask, reply)
			}
			switch {
			case err == nil:
				return ChangeResult{MemberList: after, Unchanged: after.Newest().Slot == first.Configurations[0].Slot}, nil
			case errors.Is(err, api.ErrInvalid):
				if refuser, why = l, ChangeReason(reply, err); refusedBy == nil {
					continue
				}
			case errors.Is(err, api.ErrBusy):
				open, reply, err = true, nil, errors.New("the leader is still busy with this change or an earlier one")
			case !errors.Is(err, api.ErrNotLeader):
				lost, why, limit = true, nil, min(2*limit, 8*lostAfter)
			}
			err = ChangeReason(reply, err)
		}
		if ctx.Err() == nil || why == nil { // an attempt that ctx cut short says less than the one before
			why = err
		}
		if await.Sleep(ctx, retryInterval) != nil {
			return r, fmt.Errorf("gave up: %w", why)
		}
	}
}

// request asks the leader l for the change, which may take an hour. It stops waiting if another node leads, because l
// may hang, or if l does not work on the change for limit, because the request or its reply may be lost.
func request(ctx context.Context, l *MemberList, ch ChangeMembers, find FindMember, limit time.Duration) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, api.ErrNotLeader // nothing was sent
	}
	waiting, stop := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		defer stop()
		for seen := time.Now(); time.Since(seen) < limit && await.Sleep(waiting, watchInterval) == nil; {
			switch now, err := find(waiting); {
			case errors.Is(err, api.ErrClosed), err == nil && now.Leader == now.Node && now.Node != l.Node:
				return
			case err == nil && now.Node == l.Node && now.makes(ch):
				seen = time.Now()
			}
		}
	}()
	reply, err := l.ask(waiting, "members "+FormatChange(ch))
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		reply, err = nil, fmt.Errorf("node %d did not answer the request", l.Node)
	}
	stop()
	<-watched
	return reply, err
}
