package kv_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/cleanup"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/base/feature"
)

func sized(keys int, cmd []byte) []byte { return cleanup.Header{Keys: keys}.Wrap(cmd) }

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
	expire := kv.AppendExpire(nil, []byte("k9"))
	refused := func(cmds ...[]byte) {
		for _, cmd := range cmds {
			if r := s.do(cmd); r.Status != kv.StatusMalformed {
				t.Errorf("level %d executes %q", s.level, cmd)
			}
		}
	}
	refused(sample, sized(1, once), sized(1, compact), sized(1, kv.AppendTick(nil, 0, 1)), expire)
	s.level = feature.SizedSteps
	refused(sized(0, compact), sized(cleanup.KeysMax+1, compact), sized(1, sized(1, compact)),
		sized(1, kv.AppendDeleteIf(nil, nil, 0)), kv.AppendOnce(nil, "id", time.Now(), sample))
	result := func(plain string, keys int, created uint32) []byte {
		return cleanup.Trailer{Keys: keys, Created: created}.Append([]byte(plain))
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
