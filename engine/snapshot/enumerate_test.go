package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// bodyOf returns the deterministic body that the tests use for the snapshot at slot s.
func bodyOf(s wire.Slot) []byte { return randomBody(uint64(s), 1500) }

func metaOf(s wire.Slot) Meta {
	return Meta{Cluster: testMeta.Cluster, Group: testMeta.Group, Slot: s, Ballot: 7<<32 | 2, Checksum: 0xC5, Notes: "n"}
}

// scenario is a snapshot directory under test. acked is the slot of the newest snapshot that was reported as durable.
// The engine may have trimmed its log up to that slot, so that snapshot or a newer one must survive every fault.
type scenario struct {
	fs    memFS
	copy  []byte // the snapshot file for slot 44, as a peer would send it
	acked wire.Slot
}

func newScenario(t testing.TB) *scenario {
	_, copied := source(t, metaOf(44), bodyOf(44))
	l := &scenario{fs: newMemFS(), copy: copied}
	if err := l.write(42); err != nil {
		t.Fatal(err)
	}
	l.fs.CrashAt(0)
	return l
}

func (l *scenario) write(s wire.Slot) error {
	if _, _, err := Write(l.fs, "d", metaOf(s), writeBody(bodyOf(s))); err != nil {
		return err
	}
	l.acked = s
	return RemoveOlder(l.fs, "d", testMeta.Group, s)
}

// receive feeds chunks of l.copy to r until r has at least upTo bytes. If that installs the snapshot, it removes the
// older ones.
func (l *scenario) receive(r *Receiver, upTo int) error {
	at, total := uint64(0), uint64(len(l.copy))
	for at < uint64(upTo) {
		end := min(at+500, total)
		ack, err := r.Chunk(44, total, at, l.copy[at:end])
		if refused := errors.Is(err, errDamaged) || errors.Is(err, errCut); refused && ack.Offset == 0 {
			at = 0 // the part file left by a crash was invalid, so start over
			continue
		}
		if err != nil {
			return err
		}
		if at = ack.Offset; ack.Installed != nil {
			l.acked = 44
			return RemoveOlder(l.fs, "d", testMeta.Group, 44)
		}
	}
	return nil
}

// play writes a snapshot, receives one in two halves with a restart in between, and writes another.
func (l *scenario) play() error {
	if err := l.write(43); err != nil {
		return err
	}
	r := receiver(l.fs, "d")
	if err := l.receive(r, len(l.copy)/2); err != nil {
		return err
	}
	if err := r.Close(); err != nil {
		return err
	}
	if err := l.receive(receiver(l.fs, "d"), len(l.copy)); err != nil {
		return err
	}
	return l.write(45)
}

// table counts the outcomes for each kind of fault.
type table struct {
	rows   []string
	counts map[string]*[3]int
	first  []string
	failed int
}

// These are the possible outcomes of a fault. intact means that Latest found the acknowledged snapshot or a newer one.
// older means that it refused the newest file and fell back to an older one. refused means that it refused every file.
const (
	intact = iota
	older
	refused
)

func (tb *table) note(row string, o int) {
	if tb.counts == nil {
		tb.counts = map[string]*[3]int{}
	}
	if tb.counts[row] == nil {
		tb.counts[row] = new([3]int)
		tb.rows = append(tb.rows, row)
	}
	tb.counts[row][o]++
}

func (tb *table) fail(format string, args ...any) {
	tb.failed++
	if len(tb.first) < 5 {
		tb.first = append(tb.first, fmt.Sprintf(format, args...))
	}
}

func (tb *table) report(t testing.TB, must ...int) {
	t.Helper()
	for _, f := range tb.first {
		t.Error(f)
	}
	if tb.failed > len(tb.first) {
		t.Errorf("and %d more", tb.failed-len(tb.first))
	}
	var b strings.Builder
	var total [3]int
	fmt.Fprintf(&b, "\n%-46s%12s%12s%12s", "fault", "intact", "older", "refused")
	for _, row := range tb.rows {
		c := tb.counts[row]
		fmt.Fprintf(&b, "\n%-46s%12d%12d%12d", row, c[0], c[1], c[2])
		for o := range c {
			total[o] += c[o]
		}
	}
	t.Log(b.String())
	for _, o := range must {
		if total[o] == 0 {
			t.Errorf("outcome %d never occurred", o)
		}
	}
}

// latest returns the newest valid snapshot, after checking that its body is what was written.
func latest(fs FS) (*File, error) {
	f, err := Latest(fs, "d", testMeta.Cluster, testMeta.Group)
	if err != nil {
		return nil, err
	}
	p, err := readBody(f)
	if err == nil && (f.Meta != metaOf(f.Meta.Slot) || !bytes.Equal(p, bodyOf(f.Meta.Slot))) {
		err = fmt.Errorf("the snapshot at slot %d is not what was written: %+v", f.Meta.Slot, f.Meta)
	}
	return f, err
}

// survive simulates a restart after a crash. Latest must find the acknowledged snapshot or a newer one, and refuse no
// file. After Clean, that snapshot must survive a power loss, and the directory must still be usable.
func (l *scenario) survive(all *table, row, what string, fs memFS) {
	f, err := latest(fs)
	if err != nil || f.Meta.Slot < l.acked || len(f.Refused) > 0 {
		all.fail("%s: %s: %+v, %v; slot %d was acknowledged", row, what, f, err, l.acked)
		return
	}
	all.note(row, intact)
	found := f.Meta.Slot
	if err := Clean(fs, "d", testMeta.Group, found); err != nil {
		all.fail("%s: %s: %v", row, what, err)
		return
	}
	lost := memFS{fs.Clone()}
	lost.PowerLoss(memfs.LoseAll, 0)
	if f, err := latest(lost); err != nil || f.Meta.Slot != found || len(f.Refused) > 0 {
		all.fail("%s: %s: power lost after a start from slot %d: %+v, %v", row, what, found, f, err)
	}
	all.note("  then power lost right after the start", intact)
	on := &scenario{fs: fs, copy: l.copy, acked: found}
	if found < 44 {
		err = on.receive(receiver(fs, "d"), len(l.copy)) // resumes or restarts the interrupted transfer
	} else {
		err = on.write(46)
	}
	if err != nil {
		all.fail("%s: %s: using it after the start: %v", row, what, err)
		return
	}
	fs.PowerLoss(memfs.LoseAll, 0)
	if f, err := latest(fs); err != nil || f.Meta.Slot != on.acked || len(f.Refused) > 0 {
		all.fail("%s: %s: used again and power lost: %+v, %v; slot %d was acknowledged", row, what, f, err, on.acked)
	}
	all.note("  then used again, power lost again", intact)
}

// TestEnumerateCrashes crashes at every file system operation while snapshots are written, received and removed, with
// every kind of power loss. It catches a partial file under a final name, an old snapshot removed before the new one is
// durable, and a restart from a snapshot that is not durable (docs/reference/faults.md F11-F13, F27).
func TestEnumerateCrashes(t *testing.T) {
	all := &table{}
	enumerateCrashes(t, all)
	all.report(t, intact)
}

func enumerateCrashes(t testing.TB, all *table) {
	for at := 1; ; at++ {
		l := newScenario(t)
		l.fs.CrashAt(at)
		err := l.play()
		for _, loss := range memfs.Losses() {
			for seed := range uint64(3) {
				after := memFS{l.fs.Clone()}
				after.PowerLoss(loss, uint64(at)<<8|seed)
				l.survive(all, "crash, "+loss.String(), fmt.Sprintf("operation %d, seed %d", at, seed), after)
			}
		}
		l.fs.Reboot()
		l.survive(all, "process crash", fmt.Sprintf("operation %d", at), l.fs)
		if err == nil {
			if at < 20 {
				t.Fatalf("only %d operations", at)
			}
			return
		}
		if !errors.Is(err, memfs.ErrCrashed) {
			t.Fatalf("crash at operation %d: %v", at, err)
		}
	}
}

// TestEnumerateFailures makes each file system operation fail once, with each error that it can return. It catches a
// failure that is reported as success, and leftovers of a failed operation that are later trusted. For example, after a
// failed sync the kernel serves bytes that will never reach the disk (docs/reference/faults.md F14, F15).
func TestEnumerateFailures(t *testing.T) {
	testutil.Slow(t)
	all := &table{}
	enumerateFailures(t, all)
	all.report(t, intact)
}

func enumerateFailures(t testing.TB, all *table) {
	failures := []struct {
		name  string
		kinds []string
		err   error
	}{
		{"EIO", []string{"writev", "create", "rename", "remove"}, syscall.EIO},
		{"EIO in one sync", []string{"sync", "syncdir"}, syscall.EIO},
		{"ENOSPC", []string{"writev", "create", "rename", "syncdir"}, syscall.ENOSPC},
		{"short write", []string{"writev"}, &memfs.PartialError{Bytes: 30, Err: syscall.ENOSPC}},
		{"EDQUOT", []string{"writev", "create", "rename"}, syscall.EDQUOT},
		{"EMFILE", []string{"create", "open", "openread", "list", "syncdir"}, syscall.EMFILE},
		{"EIO in a read", []string{"readat", "list"}, syscall.EIO},
	}
	for at := 0; ; at++ {
		kind := ""
		for _, f := range failures {
			l, n, failed := newScenario(t), 0, false
			l.fs.SetHook(func(op memfs.Op) error {
				if n++; n-1 != at {
					return nil
				}
				if kind = op.Kind; !slices.Contains(f.kinds, kind) {
					return nil
				}
				failed = true
				return f.err
			})
			err := l.play()
			if !failed {
				continue
			}
			var part *memfs.PartialError
			if cause := f.err; err != nil && !errors.Is(err, cause) && !errors.As(err, &part) {
				all.fail("%s: operation %d, %s: the scenario ended with %v", f.name, at, kind, err)
			}
			for i, loss := range []memfs.Loss{memfs.LoseAll, memfs.LoseNone, memfs.KeepGarbage} {
				after := memFS{l.fs.Clone()}
				after.PowerLoss(loss, uint64(at*3+i))
				l.survive(all, f.name+", then power loss", fmt.Sprintf("operation %d, %s, %v", at, kind, loss), after)
			}
			l.fs.Reboot()
			l.survive(all, f.name+", then a new process", fmt.Sprintf("operation %d, %s", at, kind), l.fs)
		}
		if kind == "" {
			return
		}
	}
}

// TestEnumerateRot checks that damage to a stored snapshot is always detected. It flips every bit, damages every sector
// in several ways, truncates the file at every length, and substitutes other snapshots. Latest must name the damaged
// file, and fall back to an older snapshot if there is one (docs/reference/faults.md F16-F19, F27).
func TestEnumerateRot(t *testing.T) {
	testutil.Long(t)
	all := &table{}
	for _, two := range []bool{true, false} {
		m := newMemFS()
		if two {
			mustWrite(t, m, "d", metaOf(42), bodyOf(42))
		}
		enumerateRot(t, all, m, mustWrite(t, m, "d", metaOf(43), bodyOf(43)), two)
	}
	all.report(t, older, refused)
}

func enumerateRot(t testing.TB, all *table, m memFS, path string, two bool) {
	original, err := vfs.ReadFile(m.FS, path)
	if err != nil {
		t.Fatal(err)
	}
	try := func(row, what string, do func(m *memfs.FS)) {
		c := memFS{m.Clone()}
		do(c.FS)
		f, err := latest(c)
		var some *AllRefusedError
		switch {
		case err == nil && two && f.Meta.Slot == 42 && len(f.Refused) == 1 &&
			strings.Contains(f.Refused[0].Error(), path):
			all.note(row, older)
		case !two && errors.As(err, &some) && strings.Contains(err.Error(), path):
			all.note(row, refused)
		default:
			all.fail("%s: %s: %+v, %v", row, what, f, err)
		}
	}
	set := func(row string, s int64, p []byte) {
		if p = append(p, make([]byte, vfs.SectorSize)...)[:vfs.SectorSize]; bytes.Equal(p, m.Sector(path, s)) {
			return
		}
		try(row, fmt.Sprintf("sector %d", s), func(m *memfs.FS) { m.SetSector(path, s, p) })
	}
	for i := range len(original) * 8 {
		try("bit flip", fmt.Sprint(i), func(m *memfs.FS) {
			m.Corrupt(path, func(p []byte) []byte { p[i/8] ^= 1 << (i % 8); return p })
		})
	}
	for s := range int64(len(original)) / vfs.SectorSize {
		set("a sector zeroed", s, nil)
		for from := range int64(len(original)) / vfs.SectorSize {
			set("a sector overwritten by another", s, m.Sector(path, from))
		}
		try("a sector unreadable", fmt.Sprint(s), func(m *memfs.FS) { m.Unreadable(path, s) })
	}
	for n := range len(original) {
		try("cut at every byte", fmt.Sprint(n),
			func(m *memfs.FS) { m.Corrupt(path, func(p []byte) []byte { return p[:n] }) })
	}
	for _, other := range []Meta{metaOf(44), {Cluster: testMeta.Cluster + 1, Group: testMeta.Group, Slot: 43},
		{Cluster: testMeta.Cluster, Group: 9, Slot: 43}} {
		_, p := source(t, other, bodyOf(43))
		try("replaced by another snapshot", fmt.Sprintf("%+v", other), func(m *memfs.FS) { m.WriteFile(path, p) })
	}
	if left := (memFS{m.Clone()}); two {
		// If the newest file is missing, Latest returns the older one. The engine detects any gap to the log.
		left.Remove(path)
		if f, err := latest(left); err != nil || filepath.Base(f.Path) != Name(testMeta.Group, 42) {
			t.Errorf("after removing the newer snapshot: %+v, %v", f, err)
		}
	}
}
