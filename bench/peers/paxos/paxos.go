// Package paxos is plumbing for the benchmark: it is the adapter for this repository's engine.
package paxos

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

const cluster = wire.ClusterID(5)

// Engine returns the engine that proposes directly in the leader's process, as the other libraries do. Blocking calls
// use Group.Do and Group.Read. Other loads use Group.Go for single commands and Group.ProposeBlock for blocks.
func Engine() peer.Engine {
	return peer.Engine{
		Name: "paxbench", Module: "github.com/paxbench/paxbench", NoFsync: true,
		Settings:   "defaults (window 32, batch 1 MiB, delay 0, snapshots and trimming on); in the leader's process; callers: Do, with its exactly-once session, and Read; otherwise Go and ProposeBlock, without a session; GOMAXPROCS: each process's share of the cores",
		ShareCores: true,
		GroupsMax:  engine.GroupsMax,
		Open: func(c peer.Config) (peer.Replica, error) {
			all, err := open(c)
			if err != nil {
				return nil, err
			}
			if len(all) == 1 {
				return all[0], nil
			}
			return newGroups(wire.NodeID(c.ID), all), nil
		},
	}
}

type replica struct {
	node    *engine.Node
	group   *engine.Group
	machine *machine
	now     aligned.Int64 // one clock reading, shared by commands that complete together
}

// open starts a node and returns its replica of each group.
func open(c peer.Config) ([]*replica, error) {
	members := map[wire.NodeID]string{}
	for i, addr := range c.Addrs {
		members[wire.NodeID(i+1)] = addr
	}
	policy := wal.Policy{}
	if !c.Fsync {
		policy.Mode = wal.Never
	}
	machines := make([]machine, max(c.Groups, 1))
	conf := engine.Config{
		Node: wire.NodeID(c.ID), Cluster: cluster, Members: members, Dir: c.Dir, Bootstrap: true, Fsync: policy,
		NewStateMachine: func(g wire.GroupID) engine.StateMachine { return &machines[g-1] },
		Logger:          slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	if c.Groups > 1 {
		conf.Groups, conf.Prefer = c.Groups, 1
		conf.ElectionTicks = int(peer.GroupsElection / (10 * time.Millisecond)) // the default tick
	}
	if c.Fast {
		conf.Tick, conf.ElectionTicks, conf.HeartbeatTicks = peer.FastTick, int(peer.FastElection/peer.FastTick),
			int(peer.FastHeartbeat/peer.FastTick)
	}
	node, err := engine.Open(conf)
	if err != nil {
		return nil, fmt.Errorf("paxos: %w", err)
	}
	var all []*replica
	for i := range machines {
		all = append(all, &replica{node: node, group: node.Group(wire.GroupID(i + 1)), machine: &machines[i]})
	}
	return all, nil
}

func (r *replica) Leads() bool { return r.group.Status().Role == "leader" }

func (r *replica) Close() error { return r.node.Close() }

func (r *replica) State() (peer.State, error) {
	st := r.group.Status()
	return peer.State{Commands: st.Commands, Digest: st.StateHash}, nil
}

// SetWindow sets a fixed number of slots in flight. If n is 0, the engine adapts the window itself.
func (r *replica) SetWindow(n int) { r.group.SetWindow(n) }

// Propose implements peer.Replica.
func (r *replica) Propose(o *peer.Op) {
	p := r.proposalOf(o)
	var err error
	if o.Count == 1 {
		err = r.group.Go(o.Payload, p)
	} else {
		err = r.group.ProposeBlock(encode(o), p)
	}
	if err != nil {
		o.Complete(peer.Now(), err)
	}
}

// Do implements peer.Callee.
func (r *replica) Do(ctx context.Context, o *peer.Op) error {
	_, err := r.group.Do(ctx, o.Payload)
	return err
}

// Read implements peer.Callee.
func (r *replica) Read(ctx context.Context, o *peer.Op) (err error) {
	o.Buffer, err = r.group.Read(ctx, o.Payload)
	return err
}

// encode encodes an operation's commands as a block.
func encode(o *peer.Op) *wire.Buffer {
	f := wire.Get(wire.BlockHeaderSize + len(o.Payload) + 3*o.Count)
	p := f.Extend(wire.BlockHeaderSize)
	for rest, size := o.Payload, o.Size(); len(rest) > 0; rest = rest[size:] {
		p = wire.AppendCommand(p, rest[:size])
	}
	f.SetBytes(p)
	wire.PutBlockHeader(p, 0, 0, 0, o.Count, len(p)-wire.BlockHeaderSize)
	return f
}

// proposal receives the engine's callbacks for a write in flight.
type proposal struct {
	r  *replica
	op *peer.Op
}

// Complete implements engine.Completion.
func (p *proposal) Complete(res *engine.Result) { p.op.Complete(peer.Now(), res.Err()) }

// CommandDone implements engine.CommandDone.
func (p *proposal) CommandDone(res *engine.CommandResult) {
	if res.Index == 0 {
		p.r.now.Store(peer.Now())
	}
	p.op.Complete(p.r.now.Load(), res.Err)
}

// proposalOf returns the proposal that an operation keeps for reuse.
func (r *replica) proposalOf(o *peer.Op) *proposal {
	p, ok := o.Adapter.(*proposal)
	if !ok {
		p = &proposal{r, o}
		o.Adapter = p
	}
	p.r = r // with many groups, an operation goes to a different group each time
	return p
}
