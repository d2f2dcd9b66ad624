package kv_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/wire"
)

// lockStores applies the same commands to both stores.
type lockStores struct {
	t      *testing.T
	memory *kv.KV
	disk   engine.DiskStateMachine
	slot   wire.Slot
	now    uint64
	level  uint8
}

func newLockStores(t *testing.T) *lockStores {
	s := &lockStores{t: t, level: 3, memory: kv.New(), disk: openDisk(t, t.TempDir())}
	t.Cleanup(func() { s.disk.Close() })
	return s
}

func (s *lockStores) do(cmd []byte) kv.Result {
	s.t.Helper()
	s.slot++
	b := kv.MakeBatch(s.t, kv.MakeBlock(1, 1, cmd)).WithLevel(s.level)
	p, other := kv.ApplyBatch(s.t, s.memory, s.slot, b)[0], kv.ApplyBatch(s.t, s.disk, s.slot, b)[0]
	r, err := kv.DecodeResult(p)
	if err != nil || !bytes.Equal(p, other) {
		s.t.Fatalf("the stores answer %q with %q and %q", cmd, p, other)
	}
	return r
}

func (s *lockStores) tick() { s.now = s.do(kv.AppendTick(nil, s.now, kv.TickMax)).Version }

// swap gives each store the snapshot from the other one.
func (s *lockStores) swap() {
	commit(s.t, s.disk, fmt.Sprint(s.slot))
	s.restore(kv.Freeze(s.t, s.disk), kv.Freeze(s.t, s.memory))
}

func (s *lockStores) restore(memory, disk []byte) {
	if err := errors.Join(s.memory.Restore(bytes.NewReader(memory)), s.disk.Restore(bytes.NewReader(disk))); err != nil {
		s.t.Fatal(err)
	}
	commit(s.t, s.disk, fmt.Sprint("restored ", s.slot))
}

var lockName = []byte("l")

func (s *lockStores) holder() string { return string(s.do(kv.AppendGet(nil, lockName)).Value) }

func requestOf(owner string) protocol.LockRequest {
	return protocol.LockRequest{Name: lockName, Owner: []byte(owner), TTL: 1000, EntryTTL: 1000}
}

// lockModel is one lock, with a slice for its queue.
type lockModel struct {
	holder    string
	queue     []string
	deadlines map[string]uint64
	unused    int
	releases  int
	yielded   bool
}

func (m *lockModel) leave(owner string) {
	m.queue = slices.DeleteFunc(m.queue, func(o string) bool { return o == owner })
	if len(m.queue) == 0 {
		m.unused = 0
		m.releases = 64
	}
}

func (m *lockModel) hasTurn(owner string) bool {
	return m.holder == owner || m.holder == "" && (len(m.queue) == 0 || m.queue[0] == owner)
}

func (m *lockModel) handOver(unused int) {
	m.holder = ""
	if len(m.queue) > 0 {
		m.unused = unused
		if unused == 0 {
			m.releases++
			if m.releases%64 == 0 || 64%m.releases == 0 {
				m.yielded = true
				return
			}
		}
		m.holder = m.queue[0]
		if unused >= 3 {
			m.holder = m.queue[len(m.queue)-1]
		}
		m.leave(m.holder)
	}
}

// A queue could lose a waiter, wake the wrong one or leave records behind. Both stores must agree with a model through
// expiry, deletions, compactions and snapshots.
func TestLocksAgreeWithModel(t *testing.T) {
	s, m, rng := newLockStores(t), lockModel{releases: 64, deadlines: map[string]uint64{}}, rand.New(rand.NewPCG(1, 1))
	type waiter struct {
		sm    engine.StateMachine
		owner string
	}
	asleep := map[waiter]upkeep.NewsPending{}
	for i := range 3000 {
		owner, n := fmt.Sprint(rng.IntN(10)), rng.IntN(20)
		if n >= 9 && m.holder != "" && rng.IntN(3) > 0 {
			owner = m.holder
		}
		r, hasTurn, swaps := requestOf(owner), m.hasTurn(owner), i%1000 == 500
		switch {
		case swaps:
			s.swap()
		case n < 10:
			if got := s.do(r.Encode(protocol.OpAcquire)); (got.Status == kv.StatusOK) != hasTurn {
				t.Fatalf("step %d: %s gets %v in %+v", i, owner, got.Status, m)
			}
			m.deadlines[owner] = s.now + kv.TickMax + r.TTL
			if hasTurn {
				if m.holder == "" && !m.yielded {
					m.releases = 0
				}
				m.holder = owner
				m.leave(owner)
			} else if !slices.Contains(m.queue, owner) {
				m.queue = append(m.queue, owner)
			}
		case n < 12:
			r.EntryTTL = 0
			s.do(r.Encode(protocol.OpRelease))
			m.leave(owner)
			if m.holder == owner {
				m.handOver(0)
			} else if hasTurn {
				m.handOver(m.unused%3 + 1)
			}
		case n < 16:
			r.EntryTTL = 0
			s.do(r.Encode(protocol.OpWithdraw))
			m.leave(owner)
			if hasTurn {
				m.handOver(m.unused%3 + 1)
			}
		case n < 19:
			s.tick()
			for owner, deadline := range m.deadlines {
				if deadline <= s.now {
					m.leave(owner)
				}
			}
			if m.deadlines[m.holder] <= s.now {
				m.holder = ""
			}
		default:
			s.do(kv.AppendDelete(nil, lockName))
			s.do(kv.AppendCompact(nil))
			m.holder = ""
		}
		m.yielded = m.yielded && m.holder == ""
		if got := s.holder(); got != m.holder {
			t.Fatalf("step %d: %q holds the lock, want %+v", i, got, m)
		}
		for w, news := range asleep {
			select {
			case <-news:
				delete(asleep, w)
			default:
			}
			waits := slices.Contains(m.queue, w.owner) && !m.hasTurn(w.owner) && !swaps
			overtaken := waits && m.unused >= 3 && m.queue[0] == w.owner // it may be woken in vain
			if waits != (asleep[w] != nil) && !overtaken {
				t.Fatalf("step %d: %T has woken %s: %v, in %+v", i, w.sm, w.owner, waits, m)
			}
		}
		for _, sm := range []engine.StateMachine{s.memory, s.disk} {
			if _, err := sm.Query(nil, r.EncodeAwait()); err != nil {
				asleep[waiter{sm, owner}] = err.(upkeep.NewsPending)
			}
			got, _ := kv.DecodeStats(query(t, sm, kv.AppendQueryStats(nil)))
			if int(got.Live) != len(m.queue)+min(len(m.queue), 1)+min(len(m.holder), 1) || got.Deleted > 1 {
				t.Fatalf("step %d: %T has %+v for %+v", i, sm, got, m)
			}
		}
	}
}

// A waiter whose entry has expired must get its place back, and a full store must refuse only new waiters. The sample
// pins the commands' results and the layout of a queue.
func TestLockKeepsOrder(t *testing.T) {
	s := newLockStores(t)
	paused := requestOf("c")
	paused.EntryTTL = 1
	for _, r := range []protocol.LockRequest{requestOf("a"), requestOf("b"), paused, requestOf("d")} {
		if result := s.do(r.Encode(protocol.OpAcquire)); r.EntryTTL == 1 {
			paused.Ticket, _ = binary.Uvarint(result.Value)
		}
	}
	s.tick()
	s.tick()
	if state := protocol.LockState(query(t, s.memory, paused.Encode(protocol.LockQuery))[0]); state != protocol.LockRetry {
		t.Fatalf("a waiter without an entry has the state %d", state)
	}
	s.do(paused.Encode(protocol.OpAcquire))
	sample, err := os.ReadFile("testdata/level3.snapshot")
	if got := kv.Freeze(t, s.memory); err != nil || !bytes.Equal(got, sample) {
		t.Fatalf("snapshot\n%q, want\n%q (%v)", got, sample, err)
	}
	s.restore(sample, sample)
	s.do(kv.AppendQuota(nil, 1))
	if r := s.do(requestOf("e").Encode(protocol.OpAcquire)); r.Status != kv.StatusQuota {
		t.Errorf("a new waiter in a full store: %v", r.Status)
	}
	for i, owner := range []string{"a", "b", "c", "d"} {
		if r := s.do(requestOf(owner).Encode(protocol.OpRelease)); r.Status != kv.StatusOK || r.Version != uint64(i+2) {
			t.Errorf("%s releases: %+v", owner, r)
		}
	}
	s.swap()
	if r := s.do(requestOf("a").Encode(protocol.OpAcquire)); r.Status != kv.StatusMismatch {
		t.Errorf("a command that arrives after its owner's release: %v", r.Status)
	}
}

// Raw commands can write reserved keys. That must neither stop a store, nor block the lock once the entries have expired.
func TestLockSurvivesOverwrittenQueue(t *testing.T) {
	s, rng := newLockStores(t), rand.New(rand.NewPCG(1, 1))
	for range 300 {
		for range 5 {
			r := requestOf(fmt.Sprint(rng.IntN(30)))
			r.Ticket = rng.Uint64N(2) * rng.Uint64N(500)
			s.do(r.Encode(protocol.OpAcquire + byte(rng.IntN(1+rng.IntN(3)))))
		}
		page, _ := kv.DecodeRangePage(query(t, s.memory, kv.AppendQueryLive(nil, nil, nil, 0, 0)))
		to, from := page.Rows[rng.IntN(len(page.Rows))], page.Rows[rng.IntN(len(page.Rows))]
		s.do(kv.AppendPutIf(nil, to.Key, from.Value, kv.PutOptions{TTL: 1}))
		s.do(requestOf(s.holder()).Encode(protocol.OpRelease))
		s.tick()
	}
	for range 5 {
		s.tick()
	}
	s.swap()
	if r := s.do(requestOf("last").Encode(protocol.OpAcquire)); r.Status != kv.StatusOK {
		t.Errorf("the lock stays taken: %+v", r)
	}
}
