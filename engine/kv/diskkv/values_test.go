package diskkv

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// pair gives the same commands to a store on disk and one in memory.
type pair struct {
	t      *testing.T
	disk   engine.DiskStateMachine
	db     *database
	memory *kv.KV
	slot   wire.Slot
}

func newPair(t *testing.T, inject func(errorfs.Op, string) error) *pair {
	p := &pair{t: t, memory: kv.New()}
	p.disk, p.db = openInMemory(t, inject)
	return p
}

// commit applies and commits one slot.
func (p *pair) commit(cmds ...[]byte) {
	p.slot++
	if !bytes.Equal(apply(p.disk, p.slot, cmds...), apply(p.memory, p.slot, cmds...)) {
		p.t.Fatalf("slot %d: the results differ", p.slot)
	}
	must(0, commit(p.disk, p.slot))
}

const largeBytes = 1024

// put commits n large values.
func (p *pair) put(n int, key func(i int) int) {
	var cmds [][]byte
	for i := range n {
		cmds = append(cmds, kv.AppendPut(nil, fmt.Append(nil, "key", key(i)), fmt.Appendf(nil, "%*d%8d", largeBytes-8, i, p.slot)))
	}
	p.commit(cmds...)
}

func inOrder(i int) int { return i }

// valueBytes returns the size of the value files in the directory.
func (p *pair) valueBytes() (n int64) {
	p.db.values.removals.Wait()
	for _, name := range must(p.db.fs.List(p.db.path)) {
		if isValueFile(name) {
			n += must(p.db.fs.Stat(filepath.Join(p.db.path, name))).Size()
		}
	}
	return n
}

// Garbage collection must keep up with overwrites, whichever keys they prefer, and must not rewrite the values often.
func TestSteadyOverwrites(t *testing.T) {
	t.Parallel()
	const keys, perCommit, commits = 2000, 40, 200
	r, next := rand.New(rand.NewPCG(1, 2)), 0
	for _, c := range []struct {
		name string
		key  func(int) int
	}{
		{"uniform", func(int) int { return r.IntN(keys) }},
		{"half hot", func(i int) int { next += i % 2; return []int{i, next % keys}[i%2] }},
	} {
		p := newPair(t, nil)
		p.commit(upgrade)
		sizes := map[uint64]int64{}
		var peak, written int64
		for n := range commits {
			if n < keys/perCommit {
				p.put(perCommit, func(i int) int { return n*perCommit + i })
			} else {
				p.put(perCommit, c.key)
			}
			peak = max(peak, p.valueBytes())
			for _, f := range p.db.values.copyListed() {
				written += f.size - sizes[f.number]
				sizes[f.number] = f.size
			}
		}
		space, writes := float64(peak)/(keys*largeBytes), float64(written)/(commits*perCommit*largeBytes)
		t.Logf("%s: the files peak at %.2f times the values, and each is written %.2f times", c.name, space, writes)
		if space > 2.35 || writes > 1.7 {
			t.Error("that is too much")
		}
		must(0, errors.Join(compare(p.disk, p.memory), scrub(p.disk)))
	}
}

// A put or a deletion must not read the old value, and a light load must neither move values nor add a file each time.
func TestWritesLeaveOldValuesAlone(t *testing.T) {
	t.Parallel()
	var reads atomic.Int32
	p := newPair(t, func(op errorfs.Op, name string) error {
		if op == errorfs.OpFileReadAt && isValueFile(name) {
			reads.Add(1)
		}
		return nil
	})
	p.commit(upgrade)
	p.put(4000, inOrder)
	for n := range 10 {
		p.put(1, func(int) int { return n })
		p.commit(kv.AppendDelete(nil, fmt.Append(nil, "key", 100+n)))
	}
	if files := len(p.db.values.copyListed()); reads.Load() > 0 || files != 2 {
		t.Errorf("%d reads and %d files", reads.Load(), files)
	}
	must(0, compare(p.disk, p.memory))
	if reads.Load() == 0 {
		t.Error("the test does not see reads")
	}
}

// The space of deleted values must come back without further writes, but not while a snapshot or a page needs them.
func TestViewsKeepValues(t *testing.T) {
	t.Parallel()
	const keys = 1000
	p := newPair(t, nil)
	p.commit(upgrade)
	p.put(keys, inOrder)
	p.commit(upgrade) // empties the write buffers
	req := kv.AppendQueryRange(nil, nil, nil, 0)
	wantPage, wantDigest := must(p.memory.Query(nil, req)), digest(p.memory)
	page, view := p.disk.(engine.ConcurrentQuerier).BeginQuery(req), must(p.disk.Snapshot())
	var deletes [][]byte
	for i := range keys * 9 / 10 {
		deletes = append(deletes, kv.AppendDelete(nil, fmt.Append(nil, "key", i*7%keys)))
	}
	p.commit(deletes...)
	testcluster.Eventually(t, "the live values have moved", func() bool {
		must(0, scrub(p.disk))
		return p.db.values.listedBytes() < keys*largeBytes/5 && !p.db.values.hasRetired()
	})
	if got, err := page(nil); err != nil || !bytes.Equal(got, wantPage) {
		t.Errorf("the page has changed, or: %v", err)
	}
	var b bytes.Buffer
	if _, err := view.WriteTo(&b); err != nil || !bytes.Equal(must(p.memory.Digest(&b)), wantDigest) {
		t.Errorf("the snapshot has changed, or: %v", err)
	}
	view.Release()
	if n := p.valueBytes(); n > keys*largeBytes/5 {
		t.Errorf("%d bytes remain", n)
	}
	must(0, p.disk.Close())
	must(p.disk.Open("store"))
	must(0, compare(p.disk, p.memory))
}

type nearlyFull struct{ vfs.FS }

func (nearlyFull) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 64 << 10}, nil
}

// Deleting keys is the remedy for a full disk, so collecting them must need little space of its own.
func TestCollectionOnFullDisk(t *testing.T) {
	t.Parallel()
	const files, perFile = 40, 60
	p := newPair(t, nil)
	must(0, p.disk.Close())
	p.db.fs = nearlyFull{p.db.fs}
	must(p.disk.Open("store"))
	p.commit(upgrade)
	var deletes [][]byte
	for n := range files {
		p.put(perFile, func(i int) int { return n*perFile + i })
		for i := range perFile * 2 / 3 {
			deletes = append(deletes, kv.AppendDelete(nil, fmt.Append(nil, "key", n*perFile+i)))
		}
	}
	before := p.valueBytes()
	p.commit(deletes...)
	testcluster.Eventually(t, "space is free", func() bool {
		p.commit(upgrade)
		now := p.valueBytes()
		if now > before+64<<10 {
			t.Fatalf("the files have grown by %d bytes", now-before)
		}
		return now < before
	})
}

// A collection must not move values that the disk has no space for, because a failed write stops the node.
func TestCollectionWithoutSpace(t *testing.T) {
	t.Parallel()
	const keys = 2400
	p := newPair(t, nil)
	must(0, p.disk.Close())
	p.db.fs = nearlyFull{p.db.fs}
	must(p.disk.Open("store"))
	p.commit(upgrade)
	p.put(keys, func(i int) int { return i })
	var deletes [][]byte
	for i := range keys * 2 / 3 {
		deletes = append(deletes, kv.AppendDelete(nil, fmt.Append(nil, "key", i)))
	}
	before := p.valueBytes()
	p.commit(deletes...)
	for range 30 {
		p.commit(upgrade)
		if now := p.valueBytes(); now != before {
			t.Fatalf("the files had %d bytes, and have %d", before, now)
		}
	}
}

// While a commit of large values makes no progress, a small write must pass, and many large ones must wait for it.
func TestWritesFollowCommit(t *testing.T) {
	t.Parallel()
	var resumed atomic.Bool
	db := &database{fs: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op, name string) error {
		for op == errorfs.OpFileWriteAt && !resumed.Load() {
			time.Sleep(time.Millisecond)
		}
		return nil
	}))}
	must(0, db.fs.MkdirAll("store", 0))
	disk := kv.OnDisk(db)
	disk.(upkeep.Budgeted).UseMemory(&upkeep.StoreMemory{Limit: 256 << 20, Stores: 1})
	must(disk.Open("store"))
	defer disk.Close()
	put := func(s wire.Slot, size int) {
		apply(disk, s, upgrade, kv.AppendPut(nil, fmt.Append(nil, s), make([]byte, size)))
	}
	put(1, 1_000_000)
	must(disk.Commit("1"))
	put(2, largeBytes)
	time.AfterFunc(200*time.Millisecond, func() { resumed.Store(true) })
	for s := range wire.Slot(4) {
		put(3+s, 1_000_000)
	}
	if !resumed.Load() {
		t.Error("the writes did not wait")
	}
}

// A collection must not copy a damaged value into a file whose checksum is right, where the scrub would never find it.
func TestDamagedValueIsNotMoved(t *testing.T) {
	t.Parallel()
	p := newPair(t, nil)
	p.commit(upgrade)
	p.put(100, inOrder)
	name := p.db.values.copyListed()[0].name
	f := must(p.db.fs.OpenReadWrite(name))
	must(f.WriteAt([]byte("x"), 0)) // the value of key0
	must(0, f.Close())
	for i := 1; i < 100; i++ {
		apply(p.disk, 3, kv.AppendDelete(nil, fmt.Append(nil, "key", i)))
	}
	if err := errors.Join(commit(p.disk, 3), commit(p.disk, 4)); !isClear(err, name) {
		t.Error(err)
	}
}

// Below level 3, a store must keep the format that 67339fb4 reads. Afterwards its values must leave the tables as they are
// overwritten, and a restore must not put them back.
func TestFormatFollowsLevel(t *testing.T) {
	t.Parallel()
	const keys = 8000
	p := newPair(t, nil)
	check := func(format string, apart int64) {
		t.Helper()
		label := string(must(readStart(p.db.fs, "store/kv.db", 99)))
		if !strings.HasPrefix(label, format) || p.valueBytes()/(1000*largeBytes) != apart/1000 {
			t.Errorf("the label is %q, with %d bytes of value files", label, p.valueBytes())
		}
		must(0, p.disk.Close())
		must(p.disk.Open("store"))
		if !slices.Equal(digest(p.disk), digest(p.memory)) {
			t.Error("the states differ")
		}
	}
	p.commit(toLevel(2))
	p.put(keys, inOrder)
	check("PAXKVD02", 0)
	p.commit(upgrade)
	p.put(keys/8, inOrder)
	check("PAXKVD03", keys/8)
	p.put(keys*7/8, func(i int) int { return keys/8 + i })
	testcluster.Eventually(t, "the tables shrink", func() bool {
		must(p.disk.(engine.Checker).Check(nil))
		return tableBytes(p.db) < keys*largeBytes/4
	})
	must(0, p.disk.Restore(bytes.NewReader(snapshot(p.disk))))
	p.commit(upgrade)
	check("PAXKVD03", keys)
}

type smallDisk struct{ vfs.FS }

func (smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 1 << 20, TotalBytes: 1 << 30}, nil
}

// A backup keeps every value file, so a collection would only fill the disk with copies.
func TestNoCollectionDuringBackupOnShortDisk(t *testing.T) {
	t.Parallel()
	const keys = 2000
	p := newPair(t, nil)
	must(0, p.disk.Close())
	p.db.fs = smallDisk{p.db.fs}
	must(p.disk.Open("store"))
	p.commit(upgrade)
	p.put(keys, inOrder)
	view := must(p.disk.Snapshot())
	before := p.db.values.listedBytes()
	var deletes [][]byte
	for i := range keys * 2 / 3 {
		deletes = append(deletes, kv.AppendDelete(nil, fmt.Append(nil, "key", i*7%keys)))
	}
	p.commit(deletes...)
	for range 10 {
		p.commit(upgrade)
	}
	if now := p.db.values.listedBytes(); now != before {
		t.Errorf("the value files have changed from %d to %d bytes", before, now)
	}
	view.Release()
	testcluster.Eventually(t, "the garbage is collected after the backup", func() bool {
		must(0, scrub(p.disk))
		return p.db.values.listedBytes() < before*2/3
	})
}
