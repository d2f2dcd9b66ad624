package diskkv

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func apply(m engine.StateMachine, s wire.Slot, cmds ...[]byte) []byte {
	results, _ := feed(m, s, cmds...).Block(0)
	return results
}

// toLevel returns a command that makes feed mark its batch with a level, if it comes first.
func toLevel(level byte) []byte { return append([]byte("level "), level) }

// upgrade brings a store to the level that has value files.
var upgrade = toLevel(3)

// feed is apply for a store that may fail.
func feed(m engine.StateMachine, s wire.Slot, cmds ...[]byte) *engine.Replies {
	var body []byte
	for _, c := range cmds {
		body = wire.AppendCommand(body, c)
	}
	b := wire.Run(append(wire.AppendBlockHeader(nil, 1, 1, 0, len(cmds), len(body)), body...), 1, len(cmds))
	if level, ok := bytes.CutPrefix(cmds[0], []byte("level ")); ok {
		b = b.WithLevel(level[0])
	}
	var out engine.Replies
	out.Reset(b)
	m.Apply(s, b, &out)
	return &out
}

func snapshot(m engine.StateMachine) []byte {
	var b bytes.Buffer
	s := must(m.Snapshot())
	defer s.Release()
	must(s.WriteTo(&b))
	return b.Bytes()
}

// digest hashes a snapshot. From level 1 on, the two stores write their rows in different orders.
func digest(m engine.StateMachine) []byte { return must(kv.New().Digest(bytes.NewReader(snapshot(m)))) }

func randomKey(r *rand.Rand) []byte { return fmt.Append(nil, r.IntN(900))[r.IntN(2):] } // sometimes empty

func randomCommand(r *rand.Rand, kinds int) []byte {
	key, value := randomKey(r), func() []byte { return bytes.Repeat([]byte("v"), []int{0, 4, 8, 511, 512}[r.IntN(5)]) }
	switch r.IntN(kinds) {
	case 0:
		return kv.AppendGet(nil, key)
	case 1:
		return kv.AppendPut(nil, key, value())
	case 2:
		return kv.AppendDelete(nil, key)
	case 3:
		return kv.AppendCAS(nil, key, [][]byte{nil, value()}[r.IntN(2)], value())
	case 4:
		return kv.AppendIncr(nil, key, 7)
	case 5:
		return key // usually malformed
	}
	guard := kv.Guard{Kind: kv.GuardKind(1 + r.IntN(4)), Key: key, Value: value(), Version: r.Uint64N(3)}
	return kv.AppendMulti(nil, []kv.Guard{guard}, [][]byte{randomCommand(r, 5), randomCommand(r, 5)},
		[][]byte{randomCommand(r, 5)})
}

// The two stores may serve in one cluster, so any difference between them is a divergence. The test gives both the same
// random commands and queries, while the disk store commits, reopens and restores.
func TestEqualsMemoryStore(t *testing.T) {
	t.Parallel()
	r, dir, memory, disk := rand.New(rand.NewPCG(1, 2)), t.TempDir(), kv.New(), New()
	must(disk.Open(dir))
	defer func() { disk.Close() }()
	for s := wire.Slot(1); s <= 200; s++ {
		var cmds [][]byte
		if s == 101 {
			cmds = append(cmds, upgrade)
		}
		for range 20 {
			cmds = append(cmds, randomCommand(r, 7))
		}
		if got, want := apply(disk, s, cmds...), apply(memory, s, cmds...); !bytes.Equal(got, want) {
			t.Fatalf("slot %d: results %q, want %q", s, got, want)
		}
		mark := fmt.Sprint(s)
		if s%5 == 0 {
			must(disk.Commit(mark))
		}
		if s%25 == 0 {
			if durable := must(disk.Commit(mark)); durable != mark {
				t.Fatalf("mark %q is durable, want %q", durable, mark)
			}
			if !bytes.Equal(digest(disk), digest(memory)) || s <= 100 && !bytes.Equal(snapshot(disk), snapshot(memory)) {
				t.Fatalf("slot %d: the snapshots differ", s)
			}
			apply(disk, s+1, kv.AppendPut(nil, []byte("uncommitted"), nil))
			must(0, disk.Close())
			if disk = New(); must(disk.Open(dir)) != mark {
				t.Fatalf("slot %d: reopened at another mark", s)
			}
		}
		if s%61 == 0 {
			must(0, disk.Restore(bytes.NewReader(snapshot(memory))))
		}
		for _, q := range [][]byte{
			kv.AppendQueryGet(nil, randomKey(r)), kv.AppendQueryDigest(nil), kv.AppendQueryScan(nil, 0, 0, false),
			kv.AppendQueryScan(nil, r.Uint64N(800), r.IntN(50), true), kv.AppendQueryRange(nil, nil, nil, 0),
			kv.AppendQueryRange(nil, randomKey(r), nil, r.IntN(5)), kv.AppendQueryRange(nil, nil, randomKey(r), r.IntN(9)),
		} {
			if got, want := must(disk.Query(nil, q)), must(memory.Query(nil, q)); !bytes.Equal(got, want) {
				t.Fatalf("slot %d, query %q: answer %q, want %q", s, q, got, want)
			}
		}
	}
}

// An interrupted Restore must not leave rows that a later replay of the log would build on.
func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	memory, disk, dir := kv.New(), New(), t.TempDir()
	for s := range wire.Slot(20) {
		apply(memory, s+1, kv.AppendPut(nil, fmt.Append(nil, s), make([]byte, 1_000_000)))
	}
	must(disk.Open(dir))
	whole := snapshot(memory)
	if disk.Restore(io.MultiReader(bytes.NewReader(whole[:len(whole)-9]), iotest.ErrReader(io.ErrClosedPipe))) == nil {
		t.Fatal("no error")
	}
	must(0, disk.Close())
	disk = New()
	mark := must(disk.Open(dir))
	defer disk.Close()
	if a := must(kv.DecodeGetAnswer(must(disk.Query(nil, kv.AppendQueryGet(nil, []byte("1")))))); mark != "" || a.Version != 0 {
		t.Errorf("mark %q, version %d", mark, a.Version)
	}
}

// Open must start over after an interrupted creation, and must leave the directory of another kind of store alone.
func TestCreate(t *testing.T) {
	t.Parallel()
	for name, ok := range map[string]bool{"kv.db.tmp": true, "other.db": false} {
		disk, dir := New(), t.TempDir()
		must(0, os.WriteFile(filepath.Join(dir, name), []byte("torn"), 0o600))
		_, err := disk.Open(dir)
		must(0, disk.Close())
		if files := must(os.ReadDir(dir)); (err == nil) != ok || (len(files) == 2) != ok {
			t.Errorf("%s: files %v, error %v", name, files, err)
		}
	}
}
