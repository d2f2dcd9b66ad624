// Package dragonboat is plumbing for the benchmark: it is the adapter for lni/dragonboat v4.
package dragonboat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	dragonboat "github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	sm "github.com/lni/dragonboat/v4/statemachine"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/internal/await"
)

const (
	rttMillis       = 10
	groupsRTTMillis = 50
	electionRTT     = 50
	heartbeatRTT    = 5
	timeout         = time.Minute
	// execShards is the number of workers that step the shards. With 16 shards on two cores, 1 worker was faster than 4
	// or the default of 16, because a worker flushes the logs of all its shards together. With one shard it made no
	// difference.
	execShards   = 1
	waitingMax   = 1 << 16
	busyPause    = 50 * time.Microsecond
	transferWait = 100 * time.Millisecond
)

// LogStore names one of dragonboat's log stores. Neither is faster in every cell, so both are measured.
type LogStore string

const (
	Tan    LogStore = "tan"
	Pebble LogStore = "pebble"
)

// Engine returns dragonboat with the given number of shards. Operations go to the shards round-robin. In a cell with
// many groups, the engines with one shard take the cell's number instead.
func Engine(shards int, store LogStore) peer.Engine {
	name := "dragonboat"
	if shards > 1 {
		name = fmt.Sprintf("dragonboat-%d", shards)
	}
	if store != Tan {
		name += "-" + string(store)
	}
	groupsMax := 0
	if shards == 1 {
		groupsMax = map[LogStore]int{Tan: 256, Pebble: 4096}[store] // tan keeps a log per shard, and did not start with 1,024
	}
	return peer.Engine{
		Name: name, Module: "github.com/lni/dragonboat/v4", GroupsMax: groupsMax,
		Settings: fmt.Sprintf("%s LogDB, %d shard(s), all led by one node; concurrent state machine, CheckQuorum, PreVote, RTT 10 ms, no-op sessions, 1 exec worker, IncomingProposalQueueLength and IncomingReadIndexQueueLength 65536 (less beyond 16 shards); callers: SyncPropose and SyncRead; otherwise results awaited in order by one goroutine per shard", store, shards),
		Files: func(groups int) map[string]string {
			// With the default lengths of 2048 and 4096, larger loads would be rejected as busy.
			n := queueLength(max(shards, groups))
			return map[string]string{"dragonboat-soft-settings.json": fmt.Sprintf(
				`{"IncomingProposalQueueLength": %d, "IncomingReadIndexQueueLength": %d}`+"\n", n, n)}
		},
		Open: func(c peer.Config) (peer.Replica, error) { return open(c, max(shards, c.Groups), store) },
	}
}

// queueLength returns the length of each shard's request queues. They are allocated in full, so they shrink if there
// are many shards.
func queueLength(shards int) int { return max(waitingMax/max(shards/16, 1), 64) }

var quiet sync.Once

type replica struct {
	id     uint64
	host   *dragonboat.NodeHost
	shards []*shard
	turn   int
	entry  []byte // reused buffer; dragonboat copies each proposal
	stop   chan struct{}
	wait   sync.WaitGroup
}

type shard struct {
	id      uint64
	user    dragonboat.INodeUser
	session *client.Session
	machine peer.Machine
	waiting chan request
}

type request struct {
	state *dragonboat.RequestState
	op    *peer.Op
}

func open(c peer.Config, shards int, store LogStore) (*replica, error) {
	quiet.Do(func() {
		for _, name := range []string{"raft", "rsm", "transport", "dragonboat", "raftpb", "grpc", "logdb", "tan", "config", "order", "settings", "utils", "raftlog", "server", "registry"} {
			logger.GetLogger(name).SetLevel(logger.ERROR)
		}
	})
	workers := config.GetDefaultEngineConfig()
	workers.ExecShards, workers.CommitShards, workers.ApplyShards = execShards, execShards, execShards
	times := raftTimes{rttMillis, electionRTT, heartbeatRTT}
	if c.Groups > 1 { // few ticks and heartbeats, because each of them costs time in every shard
		times = raftTimes{groupsRTTMillis, uint64(peer.GroupsElection.Milliseconds()) / groupsRTTMillis, heartbeatRTT}
	}
	if c.Fast {
		times = raftTimes{uint64(peer.FastTick.Milliseconds()), uint64(peer.FastElection / peer.FastTick), uint64(peer.FastHeartbeat / peer.FastTick)}
	}
	expert := config.ExpertConfig{Engine: workers, LogDB: config.GetDefaultLogDBConfig()}
	if store == Tan {
		expert.LogDBFactory = tan.Factory
	} else {
		expert.LogDB.Shards = execShards // a worker writes to one pebble database, with one sync for all its shards
	}
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir: c.Dir, RTTMillisecond: times.rtt, RaftAddress: c.Addrs[c.ID-1],
		Expert: expert,
	})
	if err != nil {
		return nil, fmt.Errorf("dragonboat: %w", err)
	}
	r := &replica{id: uint64(c.ID), host: host, stop: make(chan struct{})}
	members := map[uint64]dragonboat.Target{}
	for i, addr := range c.Addrs {
		members[uint64(i+1)] = addr
	}
	queue := queueLength(shards)
	for i := range shards {
		if err := r.start(uint64(i+1), members, times, queue); err != nil {
			host.Close()
			return nil, fmt.Errorf("dragonboat: shard %d: %w", i+1, err)
		}
	}
	if shards > 1 {
		r.wait.Go(r.gather)
	}
	return r, nil
}

// raftTimes holds a host's tick length (rtt) in milliseconds, and the election and heartbeat timeouts in ticks.
type raftTimes struct{ rtt, election, heartbeat uint64 }

func (r *replica) start(id uint64, members map[uint64]dragonboat.Target, times raftTimes, queue int) error {
	s := &shard{id: id, session: r.host.GetNoOPSession(id), waiting: make(chan request, queue)}
	err := r.host.StartConcurrentReplica(members, false,
		func(uint64, uint64) sm.IConcurrentStateMachine { return &machine{&s.machine} },
		config.Config{
			ReplicaID: r.id, ShardID: id, CheckQuorum: true, PreVote: true,
			ElectionRTT: times.election, HeartbeatRTT: times.heartbeat,
		})
	if err != nil {
		return err
	}
	if s.user, err = r.host.GetNodeUser(id); err != nil {
		return err
	}
	r.shards = append(r.shards, s)
	r.wait.Go(s.waiter)
	return nil
}

// gather keeps transferring the leadership of all shards to node 1, because the load runs in a single process that must
// lead every shard.
func (r *replica) gather() {
	await.Every(r.stop, transferWait, func() {
		for _, s := range r.shards {
			if leader, _, ok, err := r.host.GetLeaderID(s.id); err == nil && ok && leader == r.id && r.id != 1 {
				// The request fails while a transfer is in progress. The next iteration retries it.
				_ = r.host.RequestLeaderTransfer(s.id, 1)
			}
		}
	})
}

func (r *replica) Leads() bool {
	for _, s := range r.shards {
		if leader, _, ok, err := r.host.GetLeaderID(s.id); err != nil || !ok || leader != r.id {
			return false
		}
	}
	return true
}

func (r *replica) State() (peer.State, error) {
	var st peer.State
	var digest uint64
	for _, s := range r.shards {
		st.Commands += s.machine.Commands()
		digest = digest*31 + s.machine.Digest()
	}
	st.Digest = fmt.Sprintf("%016x", digest)
	return st, nil
}

// Propose implements peer.Replica. It proposes to the next shard in round-robin order, and retries while that is busy.
func (r *replica) Propose(o *peer.Op) {
	r.entry = peer.AppendEntry(r.entry[:0], o)
	s := r.shards[r.turn]
	r.turn = (r.turn + 1) % len(r.shards)
	for {
		state, err := s.user.Propose(s.session, r.entry, timeout)
		switch {
		case err == nil:
			s.waiting <- request{state, o}
			return
		case !errors.Is(err, dragonboat.ErrSystemBusy):
			o.Complete(peer.Now(), err)
			return
		}
		time.Sleep(busyPause)
	}
}

// Do implements peer.Callee. A caller always uses the same shard, so that its reads see its writes.
func (r *replica) Do(ctx context.Context, o *peer.Op) error {
	o.Buffer = peer.AppendEntry(o.Buffer[:0], o)
	_, err := r.host.SyncPropose(ctx, r.shards[o.Caller%len(r.shards)].session, o.Buffer)
	return err
}

// Read implements peer.Callee.
func (r *replica) Read(ctx context.Context, o *peer.Op) error {
	_, err := r.host.SyncRead(ctx, r.shards[o.Caller%len(r.shards)].id, o)
	return err
}

// waiter waits for results in the order of the calls, which is also the log order.
func (s *shard) waiter() {
	for q := range s.waiting {
		result := <-q.state.ResultC()
		now := peer.Now()
		var err error
		if !result.Completed() {
			err = fmt.Errorf("dragonboat: request not completed: timeout %v, dropped %v, terminated %v, rejected %v",
				result.Timeout(), result.Dropped(), result.Terminated(), result.Rejected())
		}
		q.state.Release()
		q.op.Complete(now, err)
	}
}

func (r *replica) Close() error {
	close(r.stop)
	for _, s := range r.shards {
		close(s.waiting)
	}
	r.host.Close()
	r.wait.Wait()
	return nil
}

// machine adapts peer.Machine to dragonboat's concurrent state machine interface, which applies entries in batches.
type machine struct{ *peer.Machine }

// Update implements statemachine.IConcurrentStateMachine.
func (m *machine) Update(entries []sm.Entry) ([]sm.Entry, error) {
	for i := range entries {
		if err := m.Apply(entries[i].Cmd); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// Lookup implements statemachine.IConcurrentStateMachine. It answers in the operation's buffer, to allocate nothing.
func (m *machine) Lookup(query any) (any, error) {
	o := query.(*peer.Op)
	o.Buffer = m.Query(o.Buffer[:0], o.Payload)
	return nil, nil
}

// PrepareSnapshot implements statemachine.IConcurrentStateMachine. The benchmark never takes snapshots.
func (m *machine) PrepareSnapshot() (any, error) { return nil, nil }

// SaveSnapshot implements statemachine.IConcurrentStateMachine.
func (m *machine) SaveSnapshot(any, io.Writer, sm.ISnapshotFileCollection, <-chan struct{}) error {
	return nil
}

// RecoverFromSnapshot implements statemachine.IConcurrentStateMachine.
func (m *machine) RecoverFromSnapshot(io.Reader, []sm.SnapshotFile, <-chan struct{}) error {
	return nil
}

// Close implements statemachine.IConcurrentStateMachine.
func (m *machine) Close() error { return nil }
