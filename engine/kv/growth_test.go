package kv_test

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/locks"
	"github.com/paxbench/paxbench/internal/base/feature"
)

// At its ceiling, a store must refuse growth and nothing else, also after a restore. Below level 4, a member may run
// v0.6.0, which does not know the command.
func TestCeiling(t *testing.T) {
	s := newLockStores(t)
	want := func(what string, cmd []byte, status kv.Status) {
		t.Helper()
		if got := s.do(cmd).Status; got != status {
			t.Fatalf("%s: %v, want %v", what, got, status)
		}
	}
	put := func(key string, size int) []byte { return kv.AppendPut(nil, []byte(key), make([]byte, size)) }
	want("a ceiling at level 3", upkeep.AppendCeiling(nil, 1), kv.StatusMalformed)
	s.level = feature.Shortage
	want("a ceiling", upkeep.AppendCeiling(nil, 100), kv.StatusOK)
	want("a key that expires", kv.AppendPutIf(nil, []byte("t"), nil, kv.PutOptions{TTL: time.Millisecond}), kv.StatusOK)
	want("the write that crosses it", put("a", 1200), kv.StatusOK)
	sample, err := os.ReadFile("testdata/level4.snapshot")
	if err != nil || !bytes.Equal(kv.Freeze(t, s.memory), sample) {
		t.Fatalf("the snapshot differs from the sample (%v)", err)
	}
	s.swap()
	want("a new key", put("b", 0), kv.StatusQuota)
	want("a longer value", put("a", 1201), kv.StatusQuota)
	want("a transaction", kv.AppendMulti(nil, nil, [][]byte{put("b", 0)}, nil), kv.StatusQuota)
	want("an overwrite", put("a", 1200), kv.StatusOK)

	want("a strict ceiling", upkeep.AppendCeiling(nil, 1|upkeep.Strict), kv.StatusOK)
	s.swap()
	want("a long overwrite", put("a", 1200), kv.StatusQuota)
	want("half the value", put("a", 600), kv.StatusOK)
	want("a short value", put("a", 500), kv.StatusOK)
	want("a lock", requestOf("x").Encode(locks.OpAcquire), kv.StatusOK)
	want("a waiter", requestOf("y").Encode(locks.OpAcquire), kv.StatusMismatch)
	s.tick()
	s.tick()
	want("an expired key", kv.AppendGet(nil, []byte("t")), kv.StatusNotFound)
	want("a deletion", kv.AppendDelete(nil, []byte("a")), kv.StatusOK)
	want("a new key", put("b", 0), kv.StatusQuota)
	want("no ceiling", upkeep.AppendCeiling(nil, 0), kv.StatusOK)
	want("a new key", put("b", 5000), kv.StatusOK)
}

// A user's state machine that embeds the store may have its own command 17, so the engine must not send it ceilings.
func TestEmbeddedStoreHasNoCeiling(t *testing.T) {
	store := kv.New()
	for _, m := range []any{store, store.Concurrent(), kv.OnDisk(nil)} {
		if upkeep.BoundedOf(m) == nil {
			t.Errorf("%T has no ceiling", m)
		}
	}
	if upkeep.BoundedOf(struct{ *kv.KV }{store}) != nil {
		t.Error("a type that embeds the store has a ceiling")
	}
}

// Deleting many short values must not fill the rest of a disk. With more room, the deleted keys stay for the watchers.
func TestPrefixDeletionPurgesAtStrictCeiling(t *testing.T) {
	for ceiling, want := range map[uint64]uint64{1: 1, 1 | upkeep.Strict: 0} {
		s := newLockStores(t)
		s.level = feature.Shortage
		put := kv.AppendPut(nil, []byte("a"), nil)
		s.do(put)
		s.do(upkeep.AppendCeiling(nil, ceiling))
		s.do(kv.AppendDeletePrefix(nil, []byte("a"), nil))
		s.swap()
		if step, err := kv.DecodeStep(s.do(kv.AppendCompact(nil))); err != nil || step.Keys != want {
			t.Errorf("ceiling %x: %d deleted keys were left, want %d (%v)", ceiling, step.Keys, want, err)
		}
		s.do(upkeep.AppendCeiling(nil, 0))
		if version := s.do(put).Version; version != 3 {
			t.Errorf("ceiling %x: the key returns with version %d, want 3", ceiling, version)
		}
	}
}
