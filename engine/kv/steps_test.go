package kv_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/feature"
)

func sized(keys int, cmd []byte) []byte { return upkeep.Header{Keys: keys}.Wrap(cmd) }

// Both stores must handle exactly the keys that a header allows. Below the level, they must refuse it as v0.8.0 does.
func TestSizedSteps(t *testing.T) {
	s := newLockStores(t)
	s.level = feature.SizedSteps - 1
	for i := range 10 {
		s.do(kv.AppendPutIf(nil, fmt.Append(nil, "k", i), nil, kv.PutOptions{TTL: time.Millisecond}))
	}
	s.swap()
	sample, err := os.ReadFile("testdata/level6.command") // deletes two keys under k, from k3 on
	if c, ok := kv.DecodeCommand(sample); err != nil || !ok || c.Op != kv.OpDeletePrefix || string(c.Key) != "k" {
		t.Fatalf("%+v, %v", c, err)
	}
	once := kv.AppendOnce(nil, "id", time.Now(), kv.AppendDeletePrefix(nil, []byte("k"), nil))
	compact := kv.AppendCompact(nil)
	expire, err := os.ReadFile("testdata/level6-expire.command")
	if want := kv.AppendExpire(nil, []byte("k9")); err != nil || !bytes.Equal(expire, want) {
		t.Fatalf("the sample is %q, and this build writes %q: %v", expire, want, err)
	}
	refused := func(cmds ...[]byte) {
		for _, cmd := range cmds {
			if r := s.do(cmd); r.Status != kv.StatusMalformed {
				t.Errorf("level %d executes %q", s.level, cmd)
			}
		}
	}
	refused(sample, sized(1, once), sized(1, compact), sized(1, kv.AppendTick(nil, 0, 1)), expire)
	s.level = feature.SizedSteps
	refused(sized(0, compact), sized(upkeep.KeysMax+1, compact), sized(1, sized(1, compact)),
		sized(1, kv.AppendDeleteIf(nil, nil, 0)), kv.AppendOnce(nil, "id", time.Now(), sample))
	result := func(plain string, keys int, created uint32) []byte {
		return upkeep.Trailer{Keys: keys, Created: created}.Append([]byte(plain))
	}
	s.tick()
	for i, x := range []struct {
		cmd, value    []byte
		live, deleted uint64
	}{
		{expire, nil, 10, 0}, // its deadline has not passed
		{sample, result("\x01k5", 2, 10), 8, 2},
		{sized(1, once), result("\x01k1", 1, 11), 7, 3},
		{sized(5, once), result("\x01", 0, 11), 7, 3}, // a repetition may have another size
		{sized(2, compact), result("\x01", 2, 11), 7, 1},
		{sized(3, kv.AppendTick(nil, s.now, 1)), result("\x01\xfa\x01", 3, 11), 4, 4},
		{expire, nil, 3, 5},
		{compact, []byte{0}, 3, 0}, // the last header must not apply
	} {
		r := s.do(x.cmd)
		stats, _ := kv.DecodeStats(query(t, s.disk, kv.AppendQueryStats(nil)))
		if r.Status != kv.StatusOK || !bytes.Equal(r.Value, x.value) || stats.Live != x.live || stats.Deleted != x.deleted {
			t.Errorf("command %d: %+v, %+v", i, r, stats)
		}
		s.swap()
	}
}

// Small steps leave expired keys behind, and each replica sorts, commits and looks at awaited keys on its own. None of that
// may change a result. The simulator has too few keys for it, so this test mixes such steps with other commands in one batch.
func TestStoresAgreeOnRandomSteps(t *testing.T) {
	s := newLockStores(t)
	s.level = feature.SizedSteps
	rng := rand.New(rand.NewPCG(1, 1))
	key := func() []byte { return fmt.Append(nil, "k", rng.IntN(300)) }
	var proposed [][]byte
	growth := upkeep.BoundedOf(s.memory).Growth()
	growth.UseProposer(func(cmd []byte) { proposed = append(proposed, cmd) })
	command := func() []byte {
		size := 1 + rng.IntN(4)
		switch rng.IntN(12) {
		case 0:
			return sized(size, kv.AppendCompact(nil))
		case 1:
			return upkeep.Header{Keys: size, From: key()}.Wrap(kv.AppendDeletePrefix(nil, key()[:2], nil))
		case 2:
			return sized(size, kv.AppendOnce(nil, string(key()), time.Time{}, kv.AppendDeletePrefix(nil, []byte("k1"), nil)))
		case 3:
			return sized(size, kv.AppendTick(nil, s.now, 0))
		case 4:
			return kv.AppendExpire(nil, key())
		case 5:
			return kv.AppendGet(nil, key())
		case 6:
			return kv.AppendPut(nil, key(), make([]byte, rng.IntN(6000)))
		}
		return kv.AppendPutIf(nil, key(), key(), kv.PutOptions{TTL: time.Millisecond})
	}
	outOfTurn := 0
	for i := range 1000 {
		r := requestOf(fmt.Sprint(rng.IntN(10)))
		cmds := append(proposed, r.Encode(protocol.OpAcquire))
		outOfTurn += len(proposed)
		proposed = nil
		for range rng.IntN(16) {
			cmds = append(cmds, command())
		}
		s.slot++
		b := kv.MakeBatch(t, kv.MakeBlock(1, 1, cmds...)).WithLevel(s.level)
		memory, disk := kv.ApplyBatch(t, s.memory, s.slot, b), kv.ApplyBatch(t, s.disk, s.slot, b)
		if !slices.EqualFunc(memory, disk, bytes.Equal) {
			t.Fatalf("the stores answer %.40q with %.40q and %.40q", cmds, memory, disk)
		}
		_, _ = s.memory.Query(nil, r.EncodeAwait()) // only this replica has waiters
		s.now = s.do(sized(1, kv.AppendTick(nil, s.now, kv.TickMax))).Version
		growth.Sort(rng.IntN(8))
		if i%500 == 499 {
			s.swap()
		} else if i%100 == 99 {
			commit(t, s.disk, fmt.Sprint(s.slot))
		}
	}
	if outOfTurn == 0 {
		t.Error("no key has expired out of turn")
	}
}
