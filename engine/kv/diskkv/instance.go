package diskkv

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/bloom"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/fileutil"
	"go.uber.org/atomic"
)

func options(f *files, readOnly bool) *pebble.Options {
	o := &pebble.Options{
		FS: f, Logger: f, EventListener: &pebble.EventListener{BackgroundError: f.backgroundError},
		FormatMajorVersion: pebble.FormatVirtualSSTables, ReadOnly: readOnly, MaxManifestFileSize: 1 << 20,
		DisableWAL: true, // the engine's log has the commands
		// Every batch is flushed at once, and a large one needs no memtable. An idle group then costs little memory.
		MemTableSize: memTableBytes,
		// Pebble's write stall cannot be interrupted, so write has one of its own.
		MemTableStopWritesThreshold: 1 << 20, L0StopWritesThreshold: math.MaxInt32,
		// Every flush spans all keys, so compacting it rewrites the whole next level, which must therefore be small.
		L0CompactionThreshold: 8, LBaseMaxBytes: 512 << 10, MaxConcurrentCompactions: func() int { return 2 },
		Levels: make([]pebble.LevelOptions, 7), Comparer: wholeKeys,
	}
	for i := range o.Levels {
		// The low threshold gives a large value a block of its own, so that reading its neighbor stays cheap.
		o.Levels[i] = pebble.LevelOptions{Compression: pebble.NoCompression, BlockSizeThreshold: 1,
			TargetFileSize: min(8<<20<<i, f.memory.tableBytes), FilterPolicy: bloom.FilterPolicy(filterBits)}
	}
	o.Experimental.LevelMultiplier = 16
	o.Experimental.ReadSamplingMultiplier = -1
	o.Local.ReadaheadConfigFn = func() pebble.ReadaheadConfig { // the default opens each table a second time
		const sysReadahead = 1 // its package is not in the Pebble of bench/peers, where 'go mod tidy' would fail
		return pebble.ReadaheadConfig{Informed: sysReadahead, Speculative: sysReadahead}
	}
	return o
}

// instance is an open Pebble database.
type instance struct {
	db     *pebble.DB
	files  *files
	path   string
	values values

	writing    sync.Mutex // is held for each write, and guards the fields of this paragraph
	appender   appender
	collection *collection // nil unless one is in progress
	futileAt   time.Time   // when a collection last found no file to empty
	futileWith uint64      // the live bodies at that time
	commits    uint64      // the value of commitsKey
	wroteAt    time.Time   // when the last write ended; zero if there was none

	progress   fraction // see tables.DB.Progress
	allowLarge atomic.Bool
	usage      atomic.Pointer[tables.Usage] // nil if a Write has begun since the last Reclaim
	busyAt     atomic.Pointer[time.Time]    // when the last Write ended; nil if there was none
	collector  sync.WaitGroup               // the goroutine of collectWhileIdle
	collecting atomic.Bool

	users      sync.WaitGroup // the goroutine of compact
	views      atomic.Int32
	longViews  atomic.Int32 // the views that are not brief
	compacting atomic.Bool
	peakBytes  uint64 // the most live bytes in the tables since reclaim last compacted them
	unflushed  bool   // a flush has failed, and the goroutine of compact may wait for it forever
}

// fraction is an atomic number from 0 to 1.
type fraction struct{ bits aligned.Uint64 }

func (f *fraction) set(x float64) { f.bits.Store(math.Float64bits(x)) }
func (f *fraction) get() float64  { return math.Float64frombits(f.bits.Load()) }

var commitsKey = []byte{0}

var errDamaged = errors.New("is damaged or incomplete")

// openInstance opens the instance that l names. It creates one only if l has no commits.
func (m *memory) openInstance(fsys vfs.FS, dir string, l label, readOnly bool) (_ *instance, err error) {
	in := &instance{files: &files{FS: fsys, id: l.dir, memory: m, failed: make(chan struct{})}}
	in.path = filepath.Join(dir, l.dir)
	in.values = values{files: in.files, dir: in.path, readable: map[uint64]*valueFile{}}
	in.appender.values = &in.values
	o := options(in.files, readOnly)
	fitCompactions(o, dir)
	o.ErrorIfNotExists = l.commits > 0
	o.Cache = m.blocks
	o.TableCache = m.tables
	defer func() {
		if p := recover(); p != nil { // for example, two manifests have been mixed
			err = fmt.Errorf("%v", p)
		}
		if err == nil {
			return
		}
		if first := in.files.report(nil); first != nil {
			err = first
		} else if fileutil.ShortageOf(err) == fileutil.NoShortage && !errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%s %w: %w", max(in.path, in.files.manifest.name), errDamaged, err)
		}
		in.close()
	}()
	if in.db, err = pebble.Open(in.path, o); err != nil {
		return nil, err
	} else if in.files.frozen.Load() {
		return nil, in.files.report(nil)
	}
	p, err := reader{of: in, Reader: in.db}.get(nil, commitsKey)
	if len(p) == 8 {
		in.commits = le.Uint64(p)
	}
	if err == nil && in.commits < l.commits {
		err = fmt.Errorf("it holds %d of %d commits", in.commits, l.commits)
	}
	if err == nil {
		err = in.values.open(reader{of: in, Reader: in.db})
	}
	if err == nil && !readOnly {
		err = in.values.removeUnlisted()
	}
	if err != nil {
		return nil, err
	}
	if n := len(in.values.listed); n > 0 {
		in.appender.last = in.values.listed[n-1].number
	}
	return in, nil
}

// close aborts the compactions. It cannot lose anything, because write has waited for all that matters.
func (in *instance) close() {
	for in.views.Load() > 0 {
		time.Sleep(time.Millisecond)
	}
	in.usage.Store(nil)
	in.collector.Wait()
	_ = in.files.report(errClosed)
	in.values.removals.Wait()
	if !in.unflushed {
		in.users.Wait()
	}
	if in.db != nil {
		_ = in.db.Close()
	}
	in.files.held.dropAll()
}

// A read may have to search every sublevel of level 0. For each one beyond sublevelsMax, a write waits up to sublevelWait
// for compactions. Waiting for as long as they take would stall the node for seconds, and cost it the leadership.
const (
	sublevelsMax = 10
	sublevelWait = 200 * time.Millisecond
)

// Pebble compacts level 0 after four flushes, whatever their size. When a burst ends with much of the store there, that
// is compacted at once, so that reads need not search it and later small writes do not pay for it.
const (
	pauseMin     = 5 * time.Second // shorter than the interval of the engine's commits under a light load
	backlogBytes = 8 << 20
	backlogShare = 8 // the store is at most this many times the backlog, which bounds the cost for each byte written
)

func isLarge(key, value []byte) bool { return key[0] == tables.LargeTable && tables.IsLarge(value) }

// fill adds a step of garbage collection to b, unless u is nil, and then puts. It returns the result of collect.
func (in *instance) fill(b *pebble.Batch, puts iter.Seq2[[]byte, []byte], u *tables.Usage) (empty []*valueFile) {
	type put struct{ key, value []byte }
	var large []put
	written := 0
	for key, value := range puts {
		if isLarge(key, value) {
			large = append(large, put{key, value})
			written += len(value)
		}
	}
	if u != nil {
		empty = in.collect(b, u, written)
	}
	slices.SortFunc(large, func(a, b put) int { return bytes.Compare(a.key, b.key) }) // so that scans read forwards
	collected := in.progress.get()
	for i, p := range large {
		in.progress.set(collected + (1-collected)*float64(i)/float64(len(large)))
		_ = b.Set(p.key, in.appender.add(p.value), nil) // a batch without an index returns no errors
	}
	in.progress.set(1)
	for key, value := range puts {
		if len(value) == 0 {
			_ = b.Delete(key, nil)
		} else if !isLarge(key, value) {
			_ = b.Set(key, value, nil)
		}
	}
	return empty
}

// write makes b and its bodies durable, and takes the empty value files off the database's list.
func (in *instance) write(b *pebble.Batch, empty []*valueFile, commit bool) error {
	if err := in.appender.sync(); err != nil {
		return err
	}
	in.appender.listChanges(b)
	for _, f := range empty {
		_ = b.Delete(listKey(f.number), nil)
	}
	paused := !in.wroteAt.IsZero() && time.Since(in.wroteAt) >= pauseMin
	for start := time.Now(); in.files.report(nil) == nil; time.Sleep(5 * time.Millisecond) {
		if time.Since(start) >= time.Duration(in.db.Metrics().Levels[0].Sublevels-sublevelsMax)*sublevelWait {
			break
		}
	}
	if err := in.files.report(nil); err != nil {
		return err
	}
	if commit {
		in.commits++
		_ = b.Set(commitsKey, le.AppendUint64(nil, in.commits), nil)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		return in.files.report(err)
	}
	flushed, err := in.db.AsyncFlush()
	if err == nil {
		select {
		case <-flushed:
		case <-in.files.failed:
			in.unflushed = true
		}
	}
	if in.wroteAt = time.Now(); paused && in.files.report(err) == nil {
		if m := in.db.Metrics(); m.Levels[0].Size >= max(backlogBytes, m.Total().Size/backlogShare) {
			in.compactAll()
		}
	}
	return in.files.report(err)
}

// reclaim compacts everything if most of the files is garbage, or more than the disk can afford. Pebble compacts in
// proportion to what is written, and little is written when large values are deleted.
func (in *instance) reclaim(liveBytes uint64) {
	const slackBytes = 4 << 20
	levels, _ := in.db.SSTables() // it fails only with options
	var size uint64
	for _, t := range slices.Concat(levels...) {
		size += t.Size
	}
	in.peakBytes = max(in.peakBytes, liveBytes)
	garbage := max(in.peakBytes, size) - liveBytes // liveBytes overestimates the tables, so also use its peak
	costly := garbage > max(size/64, uint64(in.values.slack())) && float64(garbage) > in.affordableGarbage()
	able := !in.compacting.Load() && in.longViews.Load() == 0
	if able && (costly || size > 2*liveBytes+slackBytes) {
		in.peakBytes = liveBytes
		in.compactAll()
	}
}

// compactAll starts to move everything into the last level. A compaction frees nothing before it ends, so a nearly full
// disk has room only for one table at a time.
func (in *instance) compactAll() {
	levels, _ := in.db.SSTables() // it fails only with options
	var last []pebble.SSTableInfo
	for _, level := range levels[1:] {
		if len(level) > 0 {
			last = level
		}
	}
	bounds := [][]byte{{0}}
	for _, t := range last {
		bounds = append(bounds, bytes.Clone(t.Largest.UserKey))
	}
	in.compact(append(bounds, []byte{0xff})...)
}

// compact starts to remove the garbage between each two of the given keys, which it keeps. It does nothing if a view
// may need the garbage, or the last call is still at work.
func (in *instance) compact(bounds ...[]byte) {
	if in.longViews.Load() > 0 || in.compacting.Swap(true) {
		return
	}
	in.users.Go(func() {
		defer func() {
			if p := recover(); p != nil { // close did not wait, and came first
				_ = in.files.report(fmt.Errorf("%s: %v", in.path, p))
			}
			in.compacting.Store(false)
		}()
		for from := bounds[0]; len(bounds) > 1 && in.longViews.Load() == 0; bounds = bounds[1:] {
			to := append(bounds[1], 0)
			if bytes.Compare(from, to) < 0 && in.files.report(in.db.Compact(from, to, false)) != nil {
				return
			}
			from = to
		}
	})
}
