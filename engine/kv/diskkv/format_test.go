package diskkv

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/kv"
	snapfile "github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// sample returns a kv.db that f9f75f0a wrote.
func sample(name string) []byte {
	return must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(must(os.ReadFile("testdata/" + name)))))))
}

// treeSample returns format1-tree.db.gz without the 16 MiB of unused pages at its end.
func treeSample() []byte {
	p := sample("format1-tree.db.gz")
	return p[:(len(bytes.TrimRight(p, "\x00"))+4095)&^4095]
}

// treeState returns the state of format1-tree.db.gz, which has branch, overflow and inline pages. Its mark is "1".
func treeState() *kv.KV {
	var cmds [][]byte
	for i := range 500 {
		cmds = append(cmds, kv.AppendPut(nil, fmt.Append(nil, "key", i*7%500), bytes.Repeat([]byte("v"), i%40)))
	}
	m := kv.New()
	apply(m, 1, append(cmds, kv.AppendPut(nil, nil, bytes.Repeat([]byte("long"), 3000)),
		kv.AppendDelete(nil, []byte("key3")))...)
	return m
}

// Every later build must read the samples of all formats, and must understand their mark. Looking at one must not
// change it.
func TestFormatSample(t *testing.T) {
	t.Parallel()
	memory := kv.New()
	apply(memory, 3, kv.AppendPut(nil, []byte("b"), []byte("value")), kv.AppendIncr(nil, []byte("a"), 5),
		kv.AppendDelete(nil, []byte("a")))
	for _, files := range []tree{{"kv.db": sample("format1.db.gz")}, readTree(vfs.Default, "testdata/format2")} {
		dir := t.TempDir()
		files.write(vfs.Default, dir)
		for i, disk := range []engine.DiskStateMachine{NewReadOnly(), New(), New()} {
			mark := snapshotter.ParseMark(must(disk.Open(dir)))
			if mark != (snapshotter.Mark{Cluster: 7, Node: 1, Group: 2, Slot: 3, Sum: 0xab}) {
				t.Errorf("mark %v", mark)
			}
			if !bytes.Equal(snapshot(disk), snapshot(memory)) || i > 0 && compare(disk, memory) != nil {
				t.Error("the sample has another state")
			}
			must(0, errors.Join(scrub(disk), disk.Close()))
			if i == 0 && !files.equal(readTree(vfs.Default, dir)) {
				t.Error("a read-only store changed its directory")
			}
		}
	}
}

// format3State gives m the state of testdata/format3, which has a long value in each form.
func format3State(m engine.StateMachine) {
	long := bytes.Repeat([]byte("long"), 150)
	apply(m, 1, kv.AppendPut(nil, []byte("key1"), long))
	apply(m, 2, upgrade, kv.AppendPut(nil, []byte("key2"), long), kv.AppendPut(nil, []byte("key3"), []byte("short")),
		kv.AppendPutIf(nil, []byte("key4"), long[1:], kv.PutOptions{TTL: time.Hour}))
}

// Every later build must read the sample with a value file too. It must never be regenerated.
func TestFormat3Sample(t *testing.T) {
	t.Parallel()
	dir, memory := t.TempDir(), kv.New()
	format3State(memory)
	readTree(vfs.Default, "testdata/format3").write(vfs.Default, dir)
	for _, disk := range []engine.DiskStateMachine{NewReadOnly(), New()} {
		if must(disk.Open(dir)) != "2" || !bytes.Equal(digest(disk), digest(memory)) {
			t.Error("the sample has another state")
		}
		must(0, errors.Join(scrub(disk), disk.Close()))
	}
}

// A store of a later format must be refused with both versions, and left as it is (docs/reference/faults.md F31).
func TestLaterFormat(t *testing.T) {
	t.Parallel()
	dir, later := t.TempDir(), tree{"kv.db": withSum([]byte("PAXKVD04 and other fields"))}
	later.write(vfs.Default, dir)
	_, err := New().Open(dir)
	if !errors.Is(err, snapfile.ErrVersion) || !strings.Contains(err.Error(), `"PAXKVD04", this build reads "PAXKVD03"`) {
		t.Error(err)
	}
	if !later.equal(readTree(vfs.Default, dir)) {
		t.Error("the directory has changed")
	}
}

// A migration must copy exactly the old state, or refuse and leave the directory as it was.
func TestDamagedFormat1(t *testing.T) {
	t.Parallel()
	t.Run("few", func(t *testing.T) { damageFormat1(t, 30) })
	t.Run("many", func(t *testing.T) { testutil.Long(t); damageFormat1(t, 2000) })
}

func damageFormat1(t *testing.T, trials int) {
	intact, want, r, refused := treeSample(), treeState(), rand.New(rand.NewPCG(3, 4)), 0
	for i := range trials {
		files, fsys, what := tree{"kv.db": intact}, vfs.NewMem(), "none"
		if i > 0 {
			what = files.damage(r, nil)
		}
		files.write(fsys, "store")
		disk := storeOn(fsys)
		switch mark, err := disk.Open("store"); {
		case err != nil:
			refused++
			if i == 0 || !errors.Is(err, engine.ErrStoreFailed) || !strings.Contains(err.Error(), "kv.db") ||
				!files.equal(readTree(fsys, "store")) {
				t.Errorf("%s: changed the directory, or: %v", what, err)
			}
		case mark == "": // the file is gone, or its last commit looks torn; the engine refuses an outdated store
			must(0, compare(disk, kv.New()))
		case compare(disk, want) != nil:
			t.Errorf("%s: %v", what, compare(disk, want))
		}
		must(0, disk.Close())
	}
	t.Logf("%d of %d were refused", refused, trials)
}

// A page that points to itself must not cause endless recursion.
func TestFormat1Cycle(t *testing.T) {
	t.Parallel()
	p, dir := sample("format1-tree.db.gz"), t.TempDir()
	for page := p; len(page) > 0; page = page[4096:] {
		if le.Uint16(page[8:]) == 1 && le.Uint64(page) == uint64(len(p)-len(page))/4096 {
			copy(page[24:32], page)
		}
	}
	must(0, os.WriteFile(filepath.Join(dir, "kv.db"), p, 0o600))
	if _, err := New().Open(dir); !errors.Is(err, engine.ErrStoreFailed) {
		t.Error(err)
	}
}
