package raftkit

import (
	"context"
	"errors"
	"fmt"
	"io"
	stdlog "log"
	"math"
	"path/filepath"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/internal/aligned"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3"
	"go.uber.org/atomic"
	"go.uber.org/zap"
)

const (
	messageBytes = 1 << 20 // maximum size of the entries in one append message
	inflight     = 256     // maximum append messages in flight

	tick           = 10 * time.Millisecond
	electionTicks  = 50
	heartbeatTicks = 5
	// The in-memory log is compacted after every compactEntries entries or compactBytes bytes that are applied. Each
	// compaction keeps the entries applied since the previous one.
	compactEntries = 1 << 16
	compactBytes   = 64 << 20
)

// Settings describes the configuration that all raft versions use.
const Settings = "AsyncStorageWrites, MaxSizePerMsg 1 MiB, MaxInflightMsgs 256, PreVote, CheckQuorum; etcd's WAL, one Save for all queued appends; own TCP transport, many messages per write; all queued proposals in one MsgProp; reads: one ReadIndex for all that wait"

var errLost = errors.New("raftkit: leadership lost with the proposal in flight")

// Version holds the functions that depend on one raft version's protobuf types. M is the message type, E the entry type
// and H the hard state type; each may be a value or a pointer. The rest of the library's API is the same in all
// versions, so this package compiles against any of them.
type Version[M, E, H any] struct {
	Append    func([]byte, M) []byte  // appends the encoded message
	Unmarshal func([]byte) (M, error) // must copy, because the caller reuses the buffer
	Parts     func(M) Parts[M, E, H]
	Entry     func(E) (index, term uint64, data []byte) // data is empty for no-op and configuration entries
	Propose   func(from uint64, data [][]byte) M        // may retain the elements of data, but not data itself
	Term      func(*raft.RawNode) uint64
	// Begin initializes the log of a new cluster with an empty snapshot at index 1 that lists the voters.
	Begin func(voters []uint64, memory *raft.MemoryStorage, log *wal.WAL) error
}

// Parts holds the fields of a message that this package needs.
type Parts[M, E, H any] struct {
	To        uint64
	Entries   []E
	Responses []M // for a local message, the responses to send once it has been processed
	Hard      H
	HasHard   bool
}

// These interfaces hold the library methods whose signatures depend on the version's types.
type (
	node[M any]      interface{ Step(M) error }
	memory[E, H any] interface {
		Append([]E) error
		SetHardState(H) error
	}
	log[E, H any] interface{ Save(H, []E) error }
)

type eventKind uint8

const (
	eventPropose eventKind = iota
	eventMessage
	eventTick
	eventRead
)

type event[M any] struct {
	kind eventKind
	op   *peer.Op
	msg  M
	read chan uint64 // receives the read index; capacity 1
}

// Replica provides the runtime that the raft library leaves to its user. It has these goroutines:
//   - loop owns the RawNode. It drains the mailbox, combines all proposals into one MsgProp, and dispatches each Ready.
//   - appender writes all queued appends with one Save (one fdatasync) and delivers the responses.
//   - applier applies committed entries to the state machine and completes their operations.
//   - reader confirms the leadership for waiting reads.
//   - The transport's goroutines keep a TCP connection to each peer and send many messages per write.
type Replica[M, E, H any] struct {
	id      uint64
	tick    time.Duration
	version *Version[M, E, H]
	raw     *raft.RawNode // used only by loop
	node    node[M]       // raw, as a version-independent interface
	storage *raft.MemoryStorage
	memory  memory[E, H] // storage, as a version-independent interface
	wal     *wal.WAL
	log     log[E, H] // wal, as a version-independent interface
	net     *transport[M]
	machine peer.Machine

	mailbox    *batching.Mailbox[event[M]]
	appends    *batching.Mailbox[M]
	applies    *batching.Mailbox[M]
	pending    pending
	nextRound  atomic.Pointer[readRound] // the round that a new read joins; it has not begun
	readWanted chan struct{}             // capacity 1
	reading    chan uint64               // receives the result of the latest ReadIndex; used only by loop
	asked      uint64                    // the number of the latest ReadIndex; used only by loop
	applied    aligned.Uint64

	leads   atomic.Bool
	compact aligned.Uint64 // the result of compactIndex as of the last tick
	stop    chan struct{}
	wait    sync.WaitGroup
}

// Open starts a replica of a new cluster.
func Open[M, E, H any](c peer.Config, v *Version[M, E, H]) (*Replica[M, E, H], error) {
	r := &Replica[M, E, H]{
		id: uint64(c.ID), tick: tick, version: v, storage: raft.NewMemoryStorage(), stop: make(chan struct{}),
		readWanted: make(chan struct{}, 1),
		mailbox:    batching.NewMailbox[event[M]](mailboxItems, math.MaxInt),
		appends:    batching.NewMailbox[M](mailboxItems, math.MaxInt),
		applies:    batching.NewMailbox[M](mailboxItems, math.MaxInt),
	}
	r.nextRound.Store(&readRound{done: make(chan struct{})})
	if err := r.open(c); err != nil {
		return nil, fmt.Errorf("raftkit: %w", err)
	}
	for _, f := range []func(){r.loop, r.appender, r.applier, r.reader, r.ticker} {
		r.wait.Go(f)
	}
	return r, nil
}

func (r *Replica[M, E, H]) open(c peer.Config) (err error) {
	if r.wal, err = wal.Create(zap.NewNop(), filepath.Join(c.Dir, "wal"), []byte("peers")); err != nil {
		return err
	}
	if !c.Fsync {
		r.wal.SetUnsafeNoFsync()
	}
	var voters []uint64
	for i := range c.Addrs {
		voters = append(voters, uint64(i+1))
	}
	if err := r.version.Begin(voters, r.storage, r.wal); err != nil {
		return errors.Join(err, r.wal.Close())
	}
	election, heartbeat := electionTicks, heartbeatTicks
	if c.Fast {
		r.tick, election, heartbeat = peer.FastTick, int(peer.FastElection/peer.FastTick),
			int(peer.FastHeartbeat/peer.FastTick)
	}
	r.raw, err = raft.NewRawNode(&raft.Config{
		ID: r.id, ElectionTick: election, HeartbeatTick: heartbeat, Storage: r.storage, Applied: 1,
		AsyncStorageWrites: true, MaxSizePerMsg: messageBytes, MaxInflightMsgs: inflight, CheckQuorum: true,
		PreVote: true,
		Logger:  &raft.DefaultLogger{Logger: stdlog.New(io.Discard, "", 0)},
	})
	if err == nil {
		r.node, r.memory, r.log = any(r.raw).(node[M]), any(r.storage).(memory[E, H]), any(r.wal).(log[E, H])
		r.net, err = listen(c.ID, c.Addrs, r.version.Append, r.version.Unmarshal,
			func(m M) { r.mailbox.PutUrgent(event[M]{kind: eventMessage, msg: m}) })
	}
	if err != nil {
		return errors.Join(err, r.wal.Close())
	}
	return nil
}

// Leads implements peer.Replica.
func (r *Replica[M, E, H]) Leads() bool { return r.leads.Load() }

// State implements peer.Replica.
func (r *Replica[M, E, H]) State() (peer.State, error) { return r.machine.State(), nil }

// Propose implements peer.Replica.
func (r *Replica[M, E, H]) Propose(o *peer.Op) {
	if !r.mailbox.PutUrgent(event[M]{kind: eventPropose, op: o}) {
		o.Complete(peer.Now(), errLost)
	}
}

// Do implements peer.Callee.
func (r *Replica[M, E, H]) Do(_ context.Context, o *peer.Op) error {
	r.Propose(o)
	return o.Wait()
}

// Close implements peer.Replica.
func (r *Replica[M, E, H]) Close() error {
	close(r.stop)
	r.wait.Wait()
	r.net.close()
	r.mailbox.Close()
	r.pending.fail(errLost)
	return r.wal.Close()
}
