package diskkv

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	snapfile "github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// pairOnFiles returns a pair whose store has a real directory, and a count of the reads of its value files.
func pairOnFiles(t *testing.T) (*pair, *atomic.Int32) {
	reads := new(atomic.Int32)
	db := &database{fs: errorfs.Wrap(unsyncedFS{vfs.Default}, errorfs.InjectorFunc(func(op errorfs.Op, name string) error {
		if op == errorfs.OpFileReadAt && isValueFile(name) {
			reads.Add(1)
		}
		return nil
	}))}
	p := &pair{t: t, memory: kv.New(), db: db, disk: oneOfMany(db)}
	must(p.disk.Open(t.TempDir()))
	t.Cleanup(func() { p.disk.Close() })
	p.commit(upgrade)
	return p, reads
}

// Many commits scatter neighboring keys over the value files. A snapshot must still read each file in one piece, also if
// the records don't fit in memory, and must be complete without space for sorting.
func TestAgedStoreIsReadSequentially(t *testing.T) {
	t.Parallel()
	p, reads := pairOnFiles(t)
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		p.put(10, func(int) int { return r.IntN(5000) })
	}
	p.commit(kv.AppendPut(nil, []byte("key2x"), []byte("small")), kv.AppendPut(nil, []byte("gone"), nil),
		kv.AppendDelete(nil, []byte("gone")), kv.AppendPut(nil, []byte("huge"), make([]byte, spanBytes-100)))
	most := int32(len(p.db.values.copyListed())) + 1 + 2000/unsortedEvery
	reads.Store(0)
	image := snapshot(p.disk)
	if n := reads.Load(); n == 0 || n > most {
		t.Errorf("a snapshot took %d reads, want at most %d", n, most)
	}
	restored, _ := openInMemory(t, nil)
	must(0, restored.Restore(bytes.NewReader(image)))
	must(0, compare(restored, p.memory))

	view := p.db.View(false).(reader)
	defer view.Close()
	read := func(limit int, spillMax int64) map[string]string {
		got := map[string]string{}
		b := bodyReader{reader: view, sorter: sorter{limit: limit}, fn: func(key, _, body []byte) bool {
			got[string(key)] += string(body)
			return true
		}}
		b.spillMax = spillMax
		must(0, b.run(func(yield func(key, value []byte) bool) {
			must(0, view.Range([]byte{tables.LargeTable}, []byte{tables.LargeTable + 1}, yield))
		}))
		return got
	}
	want := read(sortBytes, 0)
	for _, spillMax := range []int64{0, 20 << 10, math.MaxInt64} {
		reads.Store(0)
		if !maps.Equal(read(4<<10, spillMax), want) {
			t.Errorf("with %d bytes for sorting, the records differ", spillMax)
		}
		if n := reads.Load(); (n <= most) != (spillMax == math.MaxInt64) {
			t.Errorf("with %d bytes for sorting, it took %d reads against %d", spillMax, n, most)
		}
	}
	scanned := 0
	must(0, view.WithBodies(func(yield func(key, value []byte) bool) {
		must(0, view.Range([]byte{tables.LargeTable}, []byte{tables.LargeTable + 1}, func(key, value []byte) bool {
			scanned++
			return yield(key, value)
		}))
	}, func(_, _, body []byte) bool { return body == nil }))
	if scanned == len(want) {
		t.Error("the scan shows no progress before its end")
	}
	if left := must(filepath.Glob(filepath.Join(p.db.path, "sort-*"))); len(left) > 0 {
		t.Errorf("temporary files are left: %v", left)
	}
}

// A store that restarts after every part of its scrub must still reach the end of its oldest file.
func TestScrubContinuesAfterRestarts(t *testing.T) {
	t.Parallel()
	p, _ := pairOnFiles(t)
	for n := range 3 {
		p.put(3000, func(i int) int { return n*3000 + i })
	}
	saved := p.disk.(upkeep.Scrubbed)
	pass := func() error {
		for range 100 {
			must(0, p.disk.Close())
			must(p.disk.Open(p.db.dir))
			next, err := p.disk.(engine.Checker).Check(saved.SavedScrub())
			saved.SaveScrub(next)
			if next == nil {
				return err
			}
		}
		t.Fatal("the scrub does not end")
		return nil
	}
	must(0, pass())

	// The sample is in the middle of another store's file 1, which must not make this one look damaged.
	sample := must(os.ReadFile("testdata/scrub1"))
	must(0, os.WriteFile(filepath.Join(p.db.path, scrubName), sample, 0o600))
	if got := saved.SavedScrub(); !bytes.Equal(got, valuePosition(1, extent{}, extent{})) {
		t.Errorf("the sample gives the position %x", got)
	}
	must(0, pass())

	oldest := p.db.values.copyListed()[0]
	content := must(os.ReadFile(oldest.name))
	content[10] ^= 1
	must(0, os.WriteFile(oldest.name, content, 0o600))
	if err := pass(); err == nil || !strings.Contains(err.Error(), oldest.name) {
		t.Errorf("the scrub returned %v", err)
	}
}

func (c *cluster) level(id wire.NodeID) int { return c.Nodes[id].Group(1).Status().Level }

// fill makes the state much larger than the log that the nodes usually keep.
func (c *cluster) fill() {
	for i := range 20 {
		must(c.client.Do(c.T.Context(), kv.AppendPut(nil, fmt.Append(nil, "large", i), make([]byte, 100<<10))))
		c.write(1)
	}
	c.write(60)
}

// A short absence must not cost a transfer of a large state, and a wiped node must cost only one.
func TestLargeStateIsSeldomTransferred(t *testing.T) {
	c := newCluster(t, 3, onDisk, func(c *engine.Config) { c.StretchLog = true })
	testcluster.Eventually(t, "the level has risen", func() bool {
		return c.level(1) >= feature.Lowest && c.level(2) >= feature.Lowest
	})
	c.fill()
	// If a node started late and fetched the first slot, the sender keeps its whole log for a while. A wiped node would
	// then need no snapshot. A log is trimmed only at a commit, so the writes must go on.
	testcluster.Eventually(t, "the logs are trimmed", func() bool {
		c.write(1)
		return c.Nodes[1].Group(1).Status().Trimmed > 0 && c.Nodes[2].Group(1).Status().Trimmed > 0
	})
	senders := func() (n int) { return min(len(c.snapshots(1)), 1) + min(len(c.snapshots(2)), 1) }
	c.Stop(3)
	c.write(100)
	c.Start(3)
	c.write(60)
	if n := senders(); n != 0 {
		t.Errorf("%d nodes wrote a snapshot for a restart", n)
	}
	c.Stop(3)
	must(0, os.RemoveAll(c.path(3, "")))
	c.rejoin = true
	c.Start(3)
	c.write(10)
	if n := senders(); n != 1 {
		t.Errorf("%d nodes wrote a snapshot for a wiped node", n)
	}
}

// noSnapshots is a disk that has space only for checkpoints.
type noSnapshots struct{ snapfile.FS }

func (n noSnapshots) List(dir string) ([]string, error) {
	must(0, os.MkdirAll(dir, 0o700))
	return n.FS.List(dir)
}

func (n noSnapshots) Create(name string) (snapfile.FileHandle, error) {
	if strings.HasPrefix(filepath.Base(name), "snap-") {
		return nil, syscall.ENOSPC
	}
	return n.FS.Create(name)
}

// A backup is needed most when the disk has no space for a copy of the state.
func TestBackupWithoutSpace(t *testing.T) {
	c := newCluster(t, 1, onDisk, func(c *engine.Config) { c.SnapshotFS = noSnapshots{snapfile.OS()} })
	c.fill()
	var archive bytes.Buffer
	for range 2 {
		archive.Reset()
		must(c.Nodes[1].Backup(t.Context(), &archive))
		c.write(1)
	}
	restored := kv.New()
	must(engine.Restore(engine.RefoundConfig{Dir: t.TempDir(),
		Verify: func(engine.Backup, int64) engine.StateMachine { return restored }}, &archive))
	got := must(kv.DecodeGetAnswer(must(restored.Query(nil, kv.AppendQueryGet(nil, []byte("k"))))))
	if got.Version != uint64(c.count-1) {
		t.Errorf("the backup has version %d, want %d", got.Version, c.count-1)
	}
}
