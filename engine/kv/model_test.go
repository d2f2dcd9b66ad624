package kv_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// model is the store as the documentation describes it. Its steps are never cut short, so a test must stay below the
// work limit of one batch.
type model struct {
	keys              map[string]modelKey
	created           []string
	floor, now, quota uint64
	results           map[string][2]string // the command and its repeated result, by idempotency key
}

type modelKey struct {
	present           bool
	value             string
	version, deadline uint64
}

// op is an encoded command with its effect on the model.
type op struct {
	cmd    []byte
	run    func() []byte
	growth func() uint64 // nil if the command never adds bytes
}

func result(s kv.Status, version uint64, value string) []byte {
	return append(binary.AppendUvarint([]byte{byte(s)}, version), value...)
}

func (m *model) get(key string) modelKey {
	if k, ok := m.keys[key]; ok {
		return k
	}
	return modelKey{version: m.floor}
}

func (m *model) set(key string, k modelKey) []byte {
	if _, ok := m.keys[key]; !ok {
		m.created = append(m.created, key)
	}
	k.version = m.get(key).version + 1
	m.keys[key] = k
	return result(kv.StatusOK, k.version, "")
}

func (m *model) stats() kv.Stats {
	s := kv.Stats{Quota: m.quota, Upgraded: true, Level: 1}
	for key, k := range m.keys {
		if s.Bytes += uint64(32 + len(key) + len(k.value)); !k.present {
			s.Deleted++
		} else if s.Live++; k.deadline != 0 {
			s.Expiring++
		}
	}
	return s
}

func (m *model) refuses(growth uint64) bool {
	return m.quota > 0 && growth > 0 && m.stats().Bytes+growth > m.quota
}

func randomKey(rng *rand.Rand) string {
	return fmt.Sprintf("%c/%d", 'a'+rng.IntN(4), rng.IntN(1+rng.IntN(150)))
}

// single returns a command on one key.
func (m *model) single(rng *rand.Rand) op {
	key := randomKey(rng)
	value := strings.Repeat(string(rune('a'+rng.IntN(2))), []int{0, 1, 8, 8, 40, 300}[rng.IntN(6)])
	version := m.get(key).version - uint64(rng.IntN(3)/2)
	growth := func() uint64 {
		if old, ok := m.keys[key]; ok {
			return uint64(max(len(value)-len(old.value), 0))
		}
		return uint64(32 + len(key) + len(value))
	}
	put := func(value string, deadline uint64) []byte {
		if m.refuses(growth()) {
			return result(kv.StatusQuota, m.get(key).version, "")
		}
		return m.set(key, modelKey{present: true, value: value, deadline: deadline})
	}
	remove := func() []byte {
		if k := m.get(key); !k.present {
			return result(kv.StatusNotFound, k.version, "")
		}
		return m.set(key, modelKey{})
	}
	switch rng.IntN(9) {
	case 0:
		return op{kv.AppendGet(nil, []byte(key)), func() []byte {
			if k := m.get(key); k.present {
				return result(kv.StatusOK, k.version, k.value)
			}
			return remove()
		}, nil}
	case 1, 2:
		return op{kv.AppendPut(nil, []byte(key), []byte(value)), func() []byte { return put(value, 0) }, growth}
	case 3:
		return op{kv.AppendDelete(nil, []byte(key)), remove, nil}
	case 4:
		return op{kv.AppendDeleteIf(nil, []byte(key), version), func() []byte {
			if k := m.get(key); k.version != version {
				return result(kv.StatusMismatch, k.version, "")
			}
			return remove()
		}, nil}
	case 5:
		return op{kv.AppendCAS(nil, []byte(key), []byte("a"), []byte(value)), func() []byte {
			if k := m.get(key); k.value != "a" {
				return result(kv.StatusMismatch, k.version, k.value)
			}
			return put(value, 0)
		}, growth}
	case 6:
		value = "12345678"
		return op{kv.AppendIncr(nil, []byte(key), 3), func() []byte {
			k, sum := m.get(key), make([]byte, 8)
			if k.present && len(k.value) != 8 {
				return result(kv.StatusBadValue, k.version, "")
			}
			copy(sum, k.value)
			binary.LittleEndian.PutUint64(sum, binary.LittleEndian.Uint64(sum)+3)
			r := put(string(sum), k.deadline)
			if kv.Status(r[0]) == kv.StatusOK {
				r = append(r, sum...)
			}
			return r
		}, growth}
	}
	o := kv.PutOptions{IfVersion: rng.IntN(3) == 0, Version: version, IfAbsent: rng.IntN(3) == 0,
		TTL: time.Duration(rng.IntN(4)) * 300 * time.Millisecond}
	if !o.IfVersion && version%2 == 0 {
		o.Version = 0
	}
	return op{kv.AppendPutIf(nil, []byte(key), []byte(value), o), func() []byte {
		if k := m.get(key); (o.IfVersion || o.Version != 0) && k.version != version || o.IfAbsent && k.present {
			return result(kv.StatusMismatch, k.version, "")
		} else if o.TTL == 0 {
			return put(value, 0)
		}
		return put(value, m.now+kv.TickMax+uint64(o.TTL.Milliseconds()))
	}, growth}
}

func (m *model) multi(rng *rand.Rand) op {
	guard := kv.Guard{Kind: kv.GuardVersion, Key: []byte(randomKey(rng))}
	guard.Version = m.get(string(guard.Key)).version + uint64(rng.IntN(2))
	var lists [2][]op
	var cmds [2][][]byte
	for range rng.IntN(1 + rng.IntN(40)) {
		i, o := rng.IntN(2), m.single(rng)
		lists[i], cmds[i] = append(lists[i], o), append(cmds[i], o.cmd)
	}
	return op{cmd: kv.AppendMulti(nil, []kv.Guard{guard}, cmds[0], cmds[1]), run: func() []byte {
		list, status, growth, quota := lists[0], kv.StatusOK, uint64(0), m.quota
		if m.get(string(guard.Key)).version != guard.Version {
			list, status = lists[1], kv.StatusGuard
		}
		for _, o := range list {
			if o.growth != nil {
				growth += o.growth()
			}
		}
		if m.refuses(growth) {
			return result(kv.StatusQuota, 0, "")
		}
		m.quota = 0
		r := append(result(status, 0, ""), byte(len(list)))
		for _, o := range list {
			r = wire.AppendCommand(r, o.run())
		}
		m.quota = quota
		return r
	}}
}

// once gives o an idempotency key.
func (m *model) once(id string, o op) op {
	return op{cmd: kv.AppendOnce(nil, id, time.Unix(1e9, 0), o.cmd), run: func() []byte {
		if first, ok := m.results[id]; ok && first[0] == string(o.cmd) {
			return []byte(first[1])
		} else if ok {
			return result(kv.StatusReused, 0, "")
		}
		p := o.run()
		r, _ := kv.DecodeResult(p)
		again := p
		if multi, err := kv.DecodeMultiResult(p); kv.Op(o.cmd[0]) == kv.OpMulti && err == nil && len(r.Value) > 256 {
			again = append(result(r.Status, 0, ""), byte(len(multi.Results)))
			for _, one := range multi.Results {
				if r, _ := kv.DecodeResult(one); len(r.Value) > 8 {
					one = result(kv.StatusTooLarge, r.Version, "")
				}
				again = wire.AppendCommand(again, one)
			}
		} else if r.Status == kv.StatusMismatch {
			again = result(r.Status, r.Version, "")
		}
		if r.Status != kv.StatusQuota {
			m.results[id] = [2]string{string(o.cmd), string(again)}
		}
		return p
	}}
}

// each deletes or purges the keys that match, and returns their number.
func (m *model) each(match func(string, modelKey) bool, purge bool) (n uint64) {
	for key, k := range m.keys {
		if !match(key, k) {
			continue
		}
		if n++; purge {
			m.floor, m.created = max(m.floor, k.version), slices.DeleteFunc(m.created, func(s string) bool { return s == key })
			delete(m.keys, key)
		} else {
			m.set(key, modelKey{})
		}
	}
	return n
}

func (m *model) random(rng *rand.Rand, earlier *[]op) op {
	switch n := rng.IntN(200); {
	case n < 2:
		return op{cmd: kv.AppendCompact(nil), run: func() []byte {
			return result(kv.StatusOK, m.each(func(_ string, k modelKey) bool { return !k.present }, true), "\x00")
		}}
	case n < 4:
		prefix, from := randomKey(rng)[:rng.IntN(4)], randomKey(rng)[:rng.IntN(4)]
		return op{cmd: kv.AppendDeletePrefix(nil, []byte(prefix), []byte(from)), run: func() []byte {
			return result(kv.StatusOK, m.each(func(key string, k modelKey) bool {
				return k.present && strings.HasPrefix(key, prefix) && key >= from
			}, false), "\x00")
		}}
	case n < 5:
		quota := uint64(rng.IntN(2) * rng.IntN(12_000))
		return op{cmd: kv.AppendQuota(nil, quota), run: func() []byte { m.quota = quota; return result(kv.StatusOK, 0, "") }}
	case n < 12:
		from, step := m.now, uint64(rng.IntN(kv.TickMax+1))
		return op{cmd: kv.AppendTick(nil, from, step), run: func() []byte {
			if m.now != from {
				return result(kv.StatusMismatch, m.now, "")
			}
			m.now += step
			m.each(func(_ string, k modelKey) bool { return k.deadline != 0 && k.deadline <= m.now }, false)
			return result(kv.StatusOK, m.now, "\x00")
		}}
	case n < 22 && len(*earlier) > 0:
		return (*earlier)[rng.IntN(len(*earlier))]
	case n < 35:
		o := m.multi(rng)
		if single := m.single(rng); n < 28 && kv.Op(single.cmd[0]) != kv.OpGet {
			o = single
		}
		*earlier = append(*earlier, m.once(fmt.Sprint(rng.IntN(2000)), o))
		return (*earlier)[len(*earlier)-1]
	case n < 45:
		return m.multi(rng)
	}
	return m.single(rng)
}

func query(t *testing.T, sm engine.StateMachine, req []byte) []byte {
	t.Helper()
	p, err := sm.Query(nil, req)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// compare checks every kind of query against the model.
func (m *model) compare(t *testing.T, sm engine.StateMachine, rng *rand.Rand) {
	t.Helper()
	if got, _ := kv.DecodeStats(query(t, sm, kv.AppendQueryStats(nil))); got != m.stats() {
		t.Fatalf("%T has %+v, want %+v", sm, got, m.stats())
	}
	var got []string
	add := func(r kv.Row) {
		if k := m.keys[string(r.Key)]; !bytes.HasPrefix(r.Key, []byte("\xff\xff")) {
			if got = append(got, string(r.Key)); r.Present != k.present || r.Version != k.version || string(r.Value) != k.value {
				t.Fatalf("%T has %+v, want %+v", sm, r, k)
			}
		}
	}
	want, kind := slices.Sorted(maps.Keys(m.keys)), rng.IntN(3)
	if kind == 0 {
		want = m.created
	} else if kind == 1 {
		want = slices.DeleteFunc(want, func(key string) bool { return !m.keys[key].present })
	}
	for from, more := uint64(0), kind == 0; more; more = from != 0 {
		page, _ := kv.DecodeScanPage(query(t, sm, kv.AppendQueryScan(nil, from, 50, true)))
		for r, ok := page.Next(); ok; r, ok = page.Next() {
			add(r)
		}
		from = page.NextRow
	}
	for page := (kv.RangePage{More: kind != 0}); page.More; {
		req := kv.AppendQueryRange(nil, nil, page.Next, 50)
		if kind == 1 {
			req = kv.AppendQueryLive(nil, nil, page.Next, 50, 7000)
		}
		page, _ = kv.DecodeRangePage(query(t, sm, req))
		for _, r := range page.Rows {
			add(r)
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("query %d of %T lists %q, want %q", kind, sm, got, want)
	}
	key := randomKey(rng)
	if a, _ := kv.DecodeGetAnswer(query(t, sm, kv.AppendQueryGet(nil, []byte(key)))); a.Version != m.get(key).version {
		t.Fatalf("%T has %q at version %d, want %+v", sm, key, a.Version, m.get(key))
	}
}

func openDisk(t *testing.T, dir string) engine.DiskStateMachine {
	t.Helper()
	d := diskkv.New()
	if _, err := d.Open(dir); err != nil {
		t.Fatal(err)
	}
	return d
}

// commit commits d and waits for that.
func commit(t *testing.T, d engine.DiskStateMachine, mark string) {
	t.Helper()
	for range 2 {
		if _, err := d.Commit(mark); err != nil {
			t.Fatal(err)
		}
	}
}

// differential runs random commands on the model and on both stores. Between batches, the stores restart, restore each
// other's snapshots, and keep snapshots open.
func differential(t *testing.T, seed uint64, batches int) {
	rng, dir := rand.New(rand.NewPCG(seed, 1)), t.TempDir()
	m := &model{keys: map[string]modelKey{}, results: map[string][2]string{}}
	memory, disk := kv.New(), openDisk(t, dir)
	defer func() { disk.Close() }()
	var earlier []op
	var held engine.Snapshot
	var heldBytes []byte
	for slot := range wire.Slot(batches) {
		var cmds, want [][]byte
		for range 1 + rng.IntN(60) {
			o := m.random(rng, &earlier)
			cmds, want = append(cmds, o.cmd), append(want, o.run())
		}
		b := kv.MakeBatch(t, kv.MakeBlock(1, 1, cmds...))
		if slot == 0 {
			b = b.WithLevel(1)
		}
		for _, sm := range []engine.StateMachine{memory, disk} {
			for i, got := range kv.ApplyBatch(t, sm, slot+1, b) {
				if !reflect.DeepEqual(got, want[i]) {
					t.Fatalf("seed %d, slot %d: %T answers %q with %q, want %q", seed, slot+1, sm, cmds[i], got, want[i])
				}
			}
			if rng.IntN(4) == 0 {
				m.compare(t, sm, rng)
			}
		}
		if memory.StateHash() != disk.(engine.Hasher).StateHash() {
			t.Fatalf("seed %d, slot %d: the hashes differ", seed, slot+1)
		}
		var err error
		switch mark := fmt.Sprint(slot); rng.IntN(100) {
		case 0:
			commit(t, disk, mark)
			err, disk = disk.Close(), openDisk(t, dir)
		case 1:
			commit(t, disk, mark)
			err = memory.Restore(bytes.NewReader(kv.Freeze(t, disk)))
		case 2:
			err = disk.Restore(bytes.NewReader(kv.Freeze(t, memory)))
			commit(t, disk, mark)
		case 3, 4, 5:
			_, err = disk.Commit(mark)
		case 6, 7, 8, 9:
			if held != nil {
				var late bytes.Buffer
				if _, err := held.WriteTo(&late); err != nil || !bytes.Equal(late.Bytes(), heldBytes) {
					t.Fatalf("seed %d, slot %d: a snapshot has changed while it was open (%v)", seed, slot+1, err)
				}
				held.Release()
			}
			heldBytes = kv.Freeze(t, memory)
			held, err = memory.Snapshot()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A store could execute a command wrongly, or keep an index wrongly across purges, restarts and snapshots. Both stores
// must agree with a simple model on every result and query.
func TestStoresAgreeWithModel(t *testing.T) { differential(t, 1, 300) }

func TestStoresAgreeWithModelAtLength(t *testing.T) {
	testutil.Long(t)
	for seed := range uint64(40) {
		differential(t, 2+seed, 500)
	}
}

func FuzzStoresAgreeWithModel(f *testing.F) {
	f.Add(uint64(0))
	f.Fuzz(func(t *testing.T, seed uint64) { differential(t, seed, 50) })
}
