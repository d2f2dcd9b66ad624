// Package hashicorp is plumbing for the benchmark: it is the adapter for hashicorp/raft with raft-wal.
package hashicorp

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/paxbench/paxbench/bench/peers/peer"
)

const (
	appendEntries = 1024 // the maximum that the library allows
	cacheEntries  = 1 << 14
	rpcsInFlight  = 64
	segmentBytes  = 64 << 20
	// futuresMax is the capacity of the queue of futures. It exceeds what any closed loop keeps in flight.
	futuresMax = 1 << 16
)

// Engine returns hashicorp/raft, tuned for throughput.
func Engine() peer.Engine {
	return peer.Engine{
		Name: "hashicorp-raft", Module: "github.com/hashicorp/raft",
		Settings: "raft-wal with a log cache of 16384; BatchApplyCh, MaxAppendEntries 1024 (the maximum), MaxRPCsInFlight 64, BatchingFSM; callers: Apply and VerifyLeader; otherwise futures awaited in order by one goroutine",
		Open:     func(c peer.Config) (peer.Replica, error) { return open(c) },
	}
}

type replica struct {
	raft    *raft.Raft
	log     *wal.WAL
	net     *raft.NetworkTransport
	machine machine
	futures chan future
	wait    sync.WaitGroup
}

type future struct {
	raft.Future
	op *peer.Op
}

func open(c peer.Config) (_ *replica, err error) {
	r := &replica{futures: make(chan future, futuresMax)}
	logger := hclog.New(&hclog.LoggerOptions{Level: hclog.Error, Output: os.Stderr})
	dir := filepath.Join(c.Dir, "wal")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("hashicorp: %w", err)
	}
	if r.log, err = wal.Open(dir, wal.WithSegmentSize(segmentBytes), wal.WithLogger(logger)); err != nil {
		return nil, fmt.Errorf("hashicorp: %w", err)
	}
	cache, err := raft.NewLogCache(cacheEntries, r.log)
	if err != nil {
		return nil, fmt.Errorf("hashicorp: %w", err)
	}
	r.net, err = raft.NewTCPTransportWithConfig(c.Addrs[c.ID-1], nil, &raft.NetworkTransportConfig{
		MaxPool: 4, MaxRPCsInFlight: rpcsInFlight, Timeout: 10 * time.Second, Logger: logger,
	})
	if err != nil {
		return nil, fmt.Errorf("hashicorp: %w", err)
	}
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(strconv.Itoa(c.ID))
	conf.MaxAppendEntries = appendEntries
	if c.Fast {
		// The library sends heartbeats every tenth of HeartbeatTimeout.
		conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = peer.FastElection, peer.FastElection,
			peer.FastElection
	}
	conf.BatchApplyCh = true
	conf.SnapshotThreshold = math.MaxUint64
	conf.SnapshotInterval = time.Hour
	conf.NoLegacyTelemetry = true
	conf.Logger = logger
	var members raft.Configuration
	for i, addr := range c.Addrs {
		members.Servers = append(members.Servers,
			raft.Server{ID: raft.ServerID(strconv.Itoa(i + 1)), Address: raft.ServerAddress(addr)})
	}
	snaps := raft.NewDiscardSnapshotStore()
	if err := raft.BootstrapCluster(conf, cache, r.log, snaps, r.net, members); err != nil {
		return nil, fmt.Errorf("hashicorp: %w", err)
	}
	if r.raft, err = raft.NewRaft(conf, &r.machine, cache, r.log, snaps, r.net); err != nil {
		return nil, fmt.Errorf("hashicorp: %w", err)
	}
	r.wait.Go(r.waiter)
	return r, nil
}

func (r *replica) Leads() bool { return r.raft.State() == raft.Leader }

func (r *replica) State() (peer.State, error) { return r.machine.State(), nil }

func (r *replica) apply(o *peer.Op) raft.Future {
	// The library retains the entry, so the buffer cannot be reused.
	return r.raft.Apply(peer.AppendEntry(make([]byte, 0, peer.EntrySize(o)), o), 0)
}

// Propose implements peer.Replica.
func (r *replica) Propose(o *peer.Op) { r.futures <- future{r.apply(o), o} }

// Do implements peer.Callee.
func (r *replica) Do(_ context.Context, o *peer.Op) error { return r.apply(o).Error() }

// Read implements peer.Callee as the library's users do: the leader has applied every command that it acknowledged, so
// it only verifies that it still leads. VerifyLeader also counts replies to messages that were sent before the call,
// which is weaker than what the other engines do; TestVerifyLeaderCountsEarlierHeartbeats shows it.
func (r *replica) Read(_ context.Context, o *peer.Op) error {
	err := r.raft.VerifyLeader().Error()
	o.Buffer = r.machine.Query(o.Buffer[:0], o.Payload)
	return err
}

// waiter waits for the futures in the order of the calls, which is also the log order.
func (r *replica) waiter() {
	for f := range r.futures {
		err := f.Error() // blocks until the future completes
		f.op.Complete(peer.Now(), err)
	}
}

func (r *replica) Close() error {
	err := r.raft.Shutdown().Error()
	close(r.futures)
	r.wait.Wait()
	r.net.Close()
	return cmp.Or(err, r.log.Close())
}

// machine adapts peer.Machine to raft.BatchingFSM.
type machine struct{ peer.Machine }

// Apply implements raft.FSM.
func (m *machine) Apply(l *raft.Log) any {
	if l.Type == raft.LogCommand {
		if err := m.Machine.Apply(l.Data); err != nil {
			panic("BUG: " + err.Error())
		}
	}
	return nil
}

// ApplyBatch implements raft.BatchingFSM.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	for _, l := range logs {
		m.Apply(l)
	}
	return make([]any, len(logs))
}

// Snapshot implements raft.FSM. The benchmark never takes snapshots.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	return nil, fmt.Errorf("hashicorp: no snapshots here")
}

// Restore implements raft.FSM.
func (m *machine) Restore(io.ReadCloser) error { return fmt.Errorf("hashicorp: no snapshots here") }
