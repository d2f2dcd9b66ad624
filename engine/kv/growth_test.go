package kv_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/feature"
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
	want("a lock", requestOf("x").Encode(protocol.OpAcquire), kv.StatusOK)
	want("a waiter", requestOf("y").Encode(protocol.OpAcquire), kv.StatusMismatch)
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

// Locks over HTTP are conditional writes. They must pass a ceiling, but not without bound, nor at the
// cost of the locks that have a queue. Below level 5, a member may run v0.7.0, which refuses them.
func TestPlainLocksPassCeiling(t *testing.T) {
	s := newLockStores(t)
	s.level = feature.Shortage
	s.do(upkeep.AppendCeiling(nil, 1|upkeep.Strict))
	lock := kv.PutOptions{IfAbsent: true, TTL: time.Hour}
	expiring := kv.AppendPutIf(nil, []byte("b"), nil, kv.PutOptions{TTL: time.Hour})
	absent := []kv.Guard{{Kind: kv.GuardAbsent, Key: []byte("b")}}
	want := func(status kv.Status, cmds ...[]byte) {
		t.Helper()
		for _, cmd := range cmds {
			if got := s.do(cmd).Status; got != status {
				t.Fatalf("level %d, %q: %v, want %v", s.level, cmd, got, status)
			}
		}
	}
	plainLocks := [][]byte{kv.AppendOnce(nil, "id", time.Now(), kv.AppendPutIf(nil, []byte("a"), nil, lock)),
		kv.AppendMulti(nil, absent, [][]byte{expiring}, nil)}
	want(kv.StatusQuota, plainLocks...)
	s.level = feature.PlainLocks
	want(kv.StatusQuota, expiring, kv.AppendMulti(nil, nil, [][]byte{expiring}, nil),
		kv.AppendMulti(nil, absent, [][]byte{expiring, kv.AppendPut(nil, []byte("c"), nil)}, nil),
		kv.AppendPutIf(nil, []byte("c"), nil, kv.PutOptions{IfAbsent: true}),
		kv.AppendPutIf(nil, []byte("c"), make([]byte, 512), lock))
	want(kv.StatusOK, plainLocks...)
	want(kv.StatusQuota, kv.AppendPut(nil, []byte("c"), nil))
	for i := 0; s.do(kv.AppendPutIf(nil, fmt.Appendf(nil, "%500d", i), make([]byte, 500), lock)).Status == kv.StatusOK; i++ {
		if i > 10_000 {
			t.Fatal("the store grows without bound")
		}
	}
	want(kv.StatusOK, requestOf("x").Encode(protocol.OpAcquire))
}

// Old receipts must go in both stores alike, and only from level 5 on. A young one must survive a purge, and a writer
// whose clock is ahead.
func TestOldReceiptsGo(t *testing.T) {
	s := newLockStores(t)
	s.level = feature.Shortage
	const start, part = 1e9, upkeep.ReceiptParts - 1
	once := func(id int, at int64) uint64 {
		cmd := kv.AppendOnce(nil, fmt.Sprint(id), time.Unix(at, 0), kv.AppendIncr(nil, []byte("n"), 1))
		copy(cmd[4:], "\xff\xff") // the last list for all
		return s.do(cmd).Version
	}
	list := func(want int) (version uint64) {
		t.Helper()
		s.swap()
		r := s.do(kv.AppendGet(nil, []byte("\xff\xff\xff\xff")))
		lists := upkeep.BoundedOf(s.disk).Growth().ReceiptLists()
		if len(r.Value) != want*protocol.ReceiptBytes || lists != 1 {
			t.Fatalf("%d lists with %d bytes, want %d receipts", lists, len(r.Value), want)
		}
		return r.Version
	}
	for id := range 20 {
		once(id, start-3600*int64(20-id))
	}
	s.do(upkeep.AppendPurgeReceipts(nil, part, start))
	list(20)
	s.level = feature.ReceiptExpiry
	for id := range 10 {
		once(20+id, start)
	}
	once(30, start+protocol.ReceiptMinAge)
	s.do(upkeep.AppendPurgeReceipts(nil, part, start+2*protocol.ReceiptMinAge))
	list(11)
	once(31, start+3600)
	if version := once(30, start+protocol.ReceiptMinAge); version != 31 {
		t.Errorf("a write was repeated: version %d", version)
	}
	before := list(protocol.ReceiptKept)
	sample, err := os.ReadFile("testdata/level5.command")
	if err != nil || !bytes.Equal(sample, upkeep.AppendPurgeReceipts(nil, part, start+7200)) {
		t.Fatalf("the command differs from the sample (%v)", err)
	}
	if !upkeep.PurgedMost(s.do(sample).Value) || list(0) <= before {
		t.Error("the purge does not go on, or the list's version can repeat")
	}
	if version := s.do(kv.AppendGet(nil, []byte("unknown"))).Version; version != 0 {
		t.Errorf("after a purge, an unknown key has version %d", version)
	}
}
