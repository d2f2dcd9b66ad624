package diskkv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

func storeOn(fsys vfs.FS) engine.DiskStateMachine { return oneOfMany(&database{fs: fsys}) }

// oneOfMany returns a store of a node with many groups, which collects garbage early and in small steps.
func oneOfMany(db *database) engine.DiskStateMachine {
	disk := kv.OnDisk(db)
	disk.(upkeep.Budgeted).UseMemory(&upkeep.StoreMemory{Limit: 1 << 30, Stores: 128})
	return disk
}

// A tree holds the files below a directory, by their relative names.
type tree map[string][]byte

// readTree leaves out files that vanish meanwhile.
func readTree(fsys vfs.FS, dir string) tree {
	files := tree{}
	for _, name := range must(fsys.List(dir)) {
		path := filepath.Join(dir, name)
		if info, err := fsys.Stat(path); err == nil && info.IsDir() {
			for below, p := range readTree(fsys, path) {
				files[filepath.Join(name, below)] = p
			}
		} else if p, err := readStart(fsys, path, 1<<30); err == nil {
			files[name] = p
		}
	}
	return files
}

func (files tree) write(fsys vfs.FS, dir string) {
	must(0, fsys.MkdirAll(dir, 0o700))
	for name, p := range files {
		path := filepath.Join(dir, name)
		must(0, fsys.MkdirAll(filepath.Dir(path), 0o700))
		f := must(fsys.Create(path))
		must(f.Write(bytes.Clone(p)))
		must(0, f.Close())
	}
}

func (files tree) equal(other tree) bool { return maps.EqualFunc(files, other, bytes.Equal) }

// damage damages a random file, and describes how. past holds earlier states of the directory.
func (files tree) damage(r *rand.Rand, past []tree) string {
	pick := func(from tree) string { return slices.Sorted(maps.Keys(from))[r.IntN(len(from))] }
	name, earlier := pick(files), files
	if len(past) > 0 {
		earlier = past[r.IntN(len(past))]
	}
	p := bytes.Clone(files[name])
	at, size, kind := r.IntN(len(p)+1), 512<<r.IntN(8), r.IntN(10)
	if len(p) == 0 {
		kind = 7 + r.IntN(3)
	}
	start := at / size * size
	block, other := p[start:min(len(p), start+size)], pick(earlier)
	files[name] = p
	switch kind {
	case 0, 1:
		if kind == 1 { // a table's footer, or a manifest's last record
			at = max(0, len(p)-1-r.IntN(64))
		}
		p[at%len(p)] ^= 1 << r.IntN(8)
		return fmt.Sprintf("flipped a bit of %s at %d", name, at)
	case 2:
		clear(block)
		return fmt.Sprintf("zeroed %d bytes of %s at %d", size, name, start)
	case 3:
		copy(block, earlier[other][min(start, len(earlier[other])):])
		return fmt.Sprintf("%d bytes of %s at %d are those of an earlier %s", size, name, start, other)
	case 4:
		copy(block, files[name][r.IntN(len(p))/512*512:])
		return fmt.Sprintf("misdirected %d bytes within %s to %d", size, name, start)
	case 5:
		files[name] = p[:at]
		return fmt.Sprintf("cut %s to %d bytes", name, at)
	case 6:
		if earlier[name] != nil {
			other = name
		}
		files[name] = earlier[other]
		return fmt.Sprintf("replaced %s with an earlier %s", name, other)
	case 7:
		other = pick(files)
		files[name], files[other] = files[other], p
		return fmt.Sprintf("swapped %s and %s", name, other)
	case 8:
		files[other] = earlier[other]
		return fmt.Sprintf("put an earlier %s back", other)
	}
	delete(files, name)
	return "deleted " + name
}

var errWrong = errors.New("wrong answer")

// compare returns errWrong if the store answers a query differently from want, and otherwise its first error.
func compare(disk, want engine.StateMachine) error {
	queries := [][]byte{kv.AppendQueryDigest(nil)}
	for i := range 500 {
		queries = append(queries, kv.AppendQueryGet(nil, fmt.Append(nil, "key", i)))
	}
	for _, q := range append(queries, kv.AppendQueryRange(nil, nil, nil, 0), kv.AppendQueryScan(nil, 0, 0, true)) {
		if got, err := disk.Query(nil, q); err != nil {
			return err
		} else if !bytes.Equal(got, must(want.Query(nil, q))) {
			return fmt.Errorf("%w to %q", errWrong, q)
		}
	}
	return nil
}

func scrub(disk engine.DiskStateMachine) (err error) {
	for at := []byte(nil); ; {
		if at, err = disk.(engine.Checker).Check(at); at == nil || err != nil {
			return err
		}
	}
}

func commit(disk engine.DiskStateMachine, s wire.Slot) error {
	_, err := disk.Commit(fmt.Sprint(s))
	if err == nil {
		_, err = disk.Commit(fmt.Sprint(s))
	}
	return err
}

// commands returns the commands of slot s. From slot 2 on there are value files. Each keeps a few live values, which a
// collection must move.
func commands(s wire.Slot) (cmds [][]byte) {
	if s >= 2 {
		cmds = append(cmds, upgrade)
	}
	values, repeats := 12, 600
	if s == 2 { // so little that the next commit continues the file
		values, repeats = 2, 100
	}
	for i := range values {
		key := fmt.Append(nil, "key", 400+(2*int(s)+i)%18)
		cmds = append(cmds, kv.AppendPut(nil, key, bytes.Repeat(fmt.Appendf(nil, "%4d%4d", s, i), repeats)))
	}
	return append(cmds, smallCommands(s)...)
}

// smallCommands mostly writes the same keys with values of the same length, so that a block of one table fits into another.
func smallCommands(s wire.Slot) (cmds [][]byte) {
	for i := range 400 {
		key := fmt.Append(nil, "key", i)
		if s%4 != 3 {
			cmds = append(cmds, kv.AppendPut(nil, key, fmt.Appendf(nil, "%60d", s)))
		} else if i%7 == int(s%7) {
			cmds = append(cmds, kv.AppendDelete(nil, key))
		}
	}
	return cmds
}

// Whatever happens to one file of a stopped store, it must give the right answers or an error that names its directory,
// also after compactions have read the file. A check must find whatever the running store would. Run with -v for counts.
func TestDamage(t *testing.T) {
	t.Parallel()
	t.Run("few", func(t *testing.T) { tryDamage(t, vfs.NewMem(), "store", 25) })
	t.Run("many", func(t *testing.T) { testutil.Long(t); tryDamage(t, osFS{vfs.Default}, t.TempDir(), 1000) })
}

func tryDamage(t *testing.T, fsys vfs.FS, dir string, trials int) {
	const last, more = 14, 5
	var past []tree
	want, wantLater, disk := kv.New(), kv.New(), storeOn(fsys)
	tree{}.write(fsys, dir)
	for s := wire.Slot(1); s <= last+more; s++ {
		if apply(wantLater, s, commands(s)...); s > last {
			continue
		}
		if s%8 == 1 {
			must(0, disk.Close())
			must(disk.Open(dir))
		}
		apply(want, s, commands(s)...)
		feed(disk, s, commands(s)...)
		must(0, commit(disk, s))
		past = append(past, readTree(fsys, dir))
	}
	must(0, disk.Close())
	use := func(disk engine.DiskStateMachine) error {
		if mark, err := disk.Open(dir); err != nil {
			return err
		} else if mark != fmt.Sprint(last) {
			return fmt.Errorf("%w: mark %q", errWrong, mark)
		}
		defer disk.Close()
		if err := compare(disk, want); err != nil {
			return err
		}
		for s := wire.Slot(last + 1); s <= last+more; s++ {
			feed(disk, s, commands(s)...)
			if err := commit(disk, s); err != nil {
				return err
			}
		}
		return errors.Join(compare(disk, wantLater), scrub(disk))
	}
	intact, r, counts := readTree(fsys, dir), rand.New(rand.NewPCG(5, 6)), map[string]int{}
	fsys = unsyncedFS{fsys} // no trial loses power
	for range trials {
		files := maps.Clone(intact)
		what := files.damage(r, past)
		for files.equal(intact) {
			what = files.damage(r, past)
		}
		must(0, fsys.RemoveAll(dir))
		files.write(fsys, dir)
		checker := kv.OnDisk(&database{fs: fsys, readOnly: true})
		_, checkErr := checker.Open(dir)
		if checkErr == nil {
			checkErr = errors.Join(scrub(checker), checker.Close())
		}
		if !files.equal(readTree(fsys, dir)) {
			t.Errorf("%s: the check changed the store", what)
		}
		switch err := use(storeOn(fsys)); {
		case errors.Is(err, errWrong):
			counts["wrong"]++
			t.Errorf("%s: %v", what, err)
		case err == nil && checkErr == nil:
			counts["harmless"]++
		case err != nil && !isClear(err, dir), !isClear(checkErr, dir):
			t.Errorf("%s: the store says %v, and the check says %v", what, err, checkErr)
		default:
			counts["noticed"]++
		}
	}
	t.Logf("%d kinds of damage: %d harmless, %d noticed, %d wrong", trials, counts["harmless"], counts["noticed"],
		counts["wrong"])
}

// unsyncedFS is a file system whose syncs do nothing.
type unsyncedFS struct{ vfs.FS }

func (u unsyncedFS) Create(name string) (vfs.File, error)  { return withoutSyncs(u.FS.Create(name)) }
func (u unsyncedFS) OpenDir(name string) (vfs.File, error) { return withoutSyncs(u.FS.OpenDir(name)) }

func (u unsyncedFS) OpenReadWrite(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return withoutSyncs(u.FS.OpenReadWrite(name, opts...))
}

func withoutSyncs(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                { return nil }
func (unsyncedFile) SyncData() error            { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error) { return false, nil }

func isClear(err error, dir string) bool {
	return errors.Is(err, engine.ErrStoreFailed) && strings.Contains(err.Error(), dir)
}

// A store that loses power or runs out of space at any point of its life must come back with a commit that is at least as
// new as the last that it confirmed. Its life here is a migration, commits, compactions, garbage collections, a
// restart and a restore.
func TestInterruptions(t *testing.T) {
	t.Parallel()
	t.Run("few", func(t *testing.T) { interrupt(t, 47) })
	t.Run("many", func(t *testing.T) { testutil.Long(t); interrupt(t, 1) })
}

func interrupt(t *testing.T, stride int64) {
	const restored, last = 10, 11
	states := map[string]*kv.KV{"": kv.New(), "1": treeState()}
	var cmds [last + 1][][]byte
	for s := wire.Slot(2); s <= last; s++ {
		m := kv.New()
		must(0, m.Restore(bytes.NewReader(snapshot(states[fmt.Sprint(s-1)]))))
		cmds[s] = commands(s)
		apply(m, s, cmds[s]...)
		states[fmt.Sprint(s)] = m
	}
	saved := snapshot(states[fmt.Sprint(restored)])
	live := func(disk engine.DiskStateMachine, reached func(s wire.Slot, confirmed bool)) (err error) {
		defer disk.Close()
		for s := wire.Slot(2); s <= last && err == nil; s++ {
			if s == 2 || s == 7 {
				disk.Close()
				if _, err := disk.Open("store"); err != nil {
					return err
				}
			}
			if reached(s, false); s == restored {
				err = disk.Restore(bytes.NewReader(saved))
			} else {
				feed(disk, s, cmds[s]...)
			}
			if err = errors.Join(err, commit(disk, s)); err == nil {
				reached(s, true)
			}
		}
		return err
	}
	old := treeSample()
	for at, struck := int64(1), true; struck; at += stride {
		for _, fault := range []string{"power loss", "kill", "full disk"} {
			mem := vfs.NewStrictMem()
			tree{"kv.db": old}.write(mem, "store")
			must(0, errors.Join(syncDir(mem, "store/kv.db"), syncDir(mem, "store"), syncDir(mem, "")))
			var writes aligned.Int64
			confirmed, mayBeEmpty := wire.Slot(1), false
			err := live(storeOn(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op, _ string) error {
				switch {
				case op.OpKind() == errorfs.OpKindRead || writes.Add(1) < at:
				case fault == "power loss":
					mem.SetIgnoreSyncs(true)
				case fault == "kill":
					return io.ErrClosedPipe
				case op == errorfs.OpFileWrite || op == errorfs.OpFileWriteAt || op == errorfs.OpCreate:
					return syscall.ENOSPC
				}
				return nil
			}))), func(s wire.Slot, done bool) {
				if writes.Load() < at || fault != "power loss" {
					if mayBeEmpty = s == restored && !done; done {
						confirmed = s
					}
				}
			})
			if struck = writes.Load() >= at; fault == "power loss" {
				must(0, err)
				mem.ResetToSyncedState()
				mem.SetIgnoreSyncs(false)
			} else if fault == "full disk" && err != nil && !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("full disk at write %d: %v", at, err)
			}
			disk := storeOn(mem)
			mark, err := disk.Open("store")
			if err != nil {
				t.Fatalf("%s at write %d: %v", fault, at, err)
			}
			if mark != fmt.Sprint(confirmed) && mark != fmt.Sprint(confirmed+1) && (mark != "" || !mayBeEmpty) {
				t.Errorf("%s at write %d: mark %q after commit %d", fault, at, mark, confirmed)
			}
			if err := errors.Join(compare(disk, states[mark]), scrub(disk), disk.Close()); err != nil {
				t.Errorf("%s at write %d: %v", fault, at, err)
			}
			if names := must(mem.List("store")); len(slices.DeleteFunc(names, func(n string) bool { return n == "kv.db.tmp" })) != 2 {
				t.Errorf("%s at write %d: the directory holds %q", fault, at, names)
			}
		}
	}
}

// A running store reads from open files and caches, so only its scrub can notice that the next start would fail.
func TestScrub(t *testing.T) {
	t.Parallel()
	dir, disk, memory := t.TempDir(), New(), kv.New()
	must(disk.Open(dir))
	defer disk.Close()
	for s := wire.Slot(1); s <= 2; s++ { // too few for a compaction
		apply(memory, s, commands(s)...)
		feed(disk, s, commands(s)...)
		must(0, commit(disk, s))
	}
	must(0, compare(disk, memory))
	if _, err := NewReadOnly().Open(dir); !errors.Is(err, engine.ErrStoreLocked) || errors.Is(err, engine.ErrStoreFailed) {
		t.Errorf("a store in use: %v", err)
	}
	for name, p := range readTree(vfs.Default, dir) {
		if base := filepath.Base(name); base == "CURRENT" || strings.HasPrefix(base, "OPTIONS") {
			continue // no start needs them
		}
		path := filepath.Join(dir, name)
		must(0, os.Rename(path, filepath.Join(dir, "aside")))
		if _, err := disk.(engine.Checker).Check(nil); !isClear(err, dir) {
			t.Errorf("without %s: %v", name, err)
		}
		if len(p) > 0 {
			p[len(p)/2] ^= 1
			must(0, os.WriteFile(path, p, 0o600))
			if err := scrub(disk); !isClear(err, path) {
				t.Errorf("with another %s: %v", name, err)
			}
		}
		must(0, os.Rename(filepath.Join(dir, "aside"), path))
		must(0, scrub(disk))
	}
}

// Whichever operation of a flush, a compaction or a commit the deletion of a store precedes, the store must still give
// the right answers and the right snapshot, including the writes that it could not commit.
func TestDeletedAtAnyPoint(t *testing.T) {
	t.Parallel()
	t.Run("few", func(t *testing.T) { deleteAt(t, 11) })
	t.Run("many", func(t *testing.T) { testutil.Long(t); deleteAt(t, 1) })
}

func deleteAt(t *testing.T, stride int64) {
	for at, struck := int64(1), true; struck; at += stride {
		var left aligned.Int64
		var db *database
		var disk engine.DiskStateMachine
		disk, db = openInMemory(t, func(op errorfs.Op, _ string) error {
			if op.OpKind() == errorfs.OpKindWrite && left.Add(-1) == 0 {
				return db.fs.RemoveAll("store")
			}
			return nil
		})
		left.Store(at)
		memory := kv.New()
		for s := wire.Slot(1); s <= 8; s++ {
			apply(memory, s, commands(s)...)
			apply(disk, s, commands(s)...)
			if err := commit(disk, s); err != nil && !errors.Is(err, upkeep.ErrStoreDeleted) {
				t.Fatalf("at write %d: %v", at, err)
			}
		}
		if err := compare(disk, memory); err != nil || !bytes.Equal(digest(disk), digest(memory)) {
			t.Fatalf("at write %d: the snapshots differ, or: %v", at, err)
		}
		must(0, disk.Close())
		struck = left.Load() <= 0
	}
}

// Pebble alone accepts two kinds of damage that random trials rarely produce: a table with the content of an older one
// of the same size, and a manifest without its last record. The first gives old values. After the second, it would
// remove the newest table.
func TestOlderFiles(t *testing.T) {
	t.Parallel()
	disk, db := openInMemory(t, nil)
	var before tree
	for _, s := range []wire.Slot{1, 2, 4} { // too few for a compaction
		before = readTree(db.fs, "store")
		apply(disk, s, smallCommands(s)...)
		must(0, commit(disk, s))
	}
	manifest := must(filepath.Rel("store", db.files.manifest.name))
	must(0, disk.Close())
	intact := readTree(db.fs, "store")
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(intact)), func(name string) bool { return !isTable(name) })
	if len(names) != 3 || len(intact[names[1]]) != len(intact[names[2]]) {
		t.Fatalf("the last two of %q differ in size", names)
	}
	for name, older := range map[string][]byte{names[2]: intact[names[1]], manifest: before[manifest]} {
		files := maps.Clone(intact)
		files[name] = older
		files.write(db.fs, "store")
		_, err := disk.Open("store")
		if must(0, disk.Close()); !isClear(err, name) || !files.equal(readTree(db.fs, "store")) {
			t.Errorf("an older %s changed the directory, or: %v", name, err)
		}
	}
}

// A commit must survive a power loss while a compaction is still syncing the directory. Pebble would skip the commit's own
// sync, and the manifest would name a table that no longer exists.
func TestPowerLossDuringDirectorySync(t *testing.T) {
	t.Parallel()
	mem := vfs.NewStrictMem()
	must(0, errors.Join(mem.MkdirAll("store", 0o700), syncDir(mem, "")))
	var compacting, flushing, syncing, lost, armed atomic.Bool
	meet := func(reached, other *atomic.Bool) {
		for reached.Store(true); !other.Load() && !t.Failed(); {
			time.Sleep(time.Millisecond)
		}
	}
	disk := storeOn(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
		writes := op == errorfs.OpFileWrite && isTable(path)
		switch compaction := bytes.Contains(debug.Stack(), []byte("compact1")); {
		case writes && compaction:
			meet(&compacting, &flushing)
		case writes && armed.Load():
			meet(&flushing, &syncing)
		case op == errorfs.OpOpenDir && compaction:
			meet(&syncing, &lost)
		}
		return nil
	})))
	must(disk.Open("store"))
	for s := wire.Slot(1); s <= 4; s++ {
		feed(disk, s, commands(s)...)
		must(0, commit(disk, s))
	}
	testcluster.Eventually(t, "a compaction", compacting.Load)
	armed.Store(true)
	feed(disk, 5, commands(5)...)
	must(0, commit(disk, 5))
	mem.SetIgnoreSyncs(true)
	lost.Store(true)
	must(0, disk.Close())
	mem.ResetToSyncedState()
	mem.SetIgnoreSyncs(false)
	disk = storeOn(mem)
	defer disk.Close()
	if mark, err := disk.Open("store"); err != nil || mark != "5" {
		t.Errorf("mark %q, %v", mark, err)
	}
}

// A kill between the two writes of a manifest record that spans two blocks must only lose that commit. A long key makes it
// certain that the first block ends within it, which is where Pebble would take the end of the file for damage.
func TestKillWithinManifestRecord(t *testing.T) {
	t.Parallel()
	const blockBytes = 32 << 10
	disk, db := openInMemory(t, nil)
	apply(disk, 1, commands(1)...)
	must(0, commit(disk, 1))
	before := readTree(db.fs, "store")
	key := bytes.Repeat([]byte("k"), 2*blockBytes)
	must(0, db.Write(func(yield func(key, value []byte) bool) { yield(key, key) }, 0, true))
	manifest := must(filepath.Rel("store", db.files.manifest.name))
	must(0, disk.Close())
	tree{manifest: readTree(db.fs, "store")[manifest][:blockBytes], fileName: before[fileName]}.write(db.fs, "store")
	if mark, err := disk.Open("store"); err != nil || mark != "1" {
		t.Errorf("mark %q, %v", mark, err)
	}
}
