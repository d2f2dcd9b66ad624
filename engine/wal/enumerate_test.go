package wal

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

var scriptsFlag = flag.Int("wal.scripts", 1,
	"number of random scripts that the fault enumerations run in addition to the fixed one")

// fixedScript is the hand-written test script (see run.do for the syntax). It covers two Paxos groups, promises and
// votes, Appends that extend a commit group, commit groups of one and of many sectors, an oversized record, segment
// rotation and reuse, a restart, and a final write that is not synced.
var fixedScript = []string{
	"append 1/100 1/300 2/50", "sync",
	"promise 2", "append 2/10", "sync",
	"append 1/200", "append 1/900", "sync",
	"promise 1", "sync",
	"append 1/1400 2/1400", "sync",
	"append 2/700", "append 2/20", "append 1/20", "sync",
	"append 1/1300", "sync", // This write starts the second segment.
	"append 1/2000 2/900", "sync",
	"append 1/30", "sync", "append 2/30", "sync",
	"trim 1 2", "trim 2 1", // These trims free the first segment.
	"append 1/1800", "sync", "append 2/1800", "sync",
	"promise 1", "append 1/2500", "sync",
	"reopen",
	"append 2/2500", "sync",
	"append 1/9000", "sync", // This record is larger than a segment.
	"trim 2 0", "trim 1 1",
	"append 1/1500 2/1500", "sync", "append 1/1500 1/1500", "sync",
	"promise 2", "trim 1 2", "append 2/40", "sync",
	"append 1/700", "append 1/500", "sync",
	"append 2/60", "sync",
	"append 1/60", "append 1/600",
}

// randomScript generates a random script with the same kinds of steps as fixedScript.
func randomScript(seed uint64) []string {
	rng := rand.New(rand.NewPCG(seed, 1))
	var lines []string
	for range 40 {
		g := 1 + rng.IntN(2)
		switch roll := rng.IntN(20); {
		case roll < 9:
			line := "append"
			for range 1 + rng.IntN(3) {
				size := rng.IntN(1500)
				if rng.IntN(30) == 0 {
					size = 2 * segmentBytesMin
				}
				line += fmt.Sprintf(" %d/%d", 1+rng.IntN(2), size)
			}
			lines = append(lines, line)
		case roll < 11:
			lines = append(lines, fmt.Sprintf("promise %d", g))
		case roll < 14 && len(lines) > 10:
			lines = append(lines, fmt.Sprintf("trim %d %d", g, rng.IntN(3)))
		case roll < 15 && len(lines) > 10:
			lines = append(lines, "reopen")
		default:
			lines = append(lines, "sync")
		}
	}
	// Start with some votes, so that the first trim or restart has something to work on.
	return append([]string{"append 1/10 2/10 1/10 2/10"}, append(lines, "flush")...)
}

func scripts() [][]string {
	all := [][]string{fixedScript}
	for i := range *scriptsFlag {
		all = append(all, randomScript(uint64(i+1)))
	}
	return all
}

// TestEnumerateCrashes crashes the log at every file system operation, with every kind of power loss. The log must then
// open, replay every synced record in order, and replay no record that was never written. This catches a log that
// finishes or reuses a segment too early, or truncates too much.
//
// The test also injects a second crash, either during the recovery or after more writes to the recovered log
// (docs/reference/faults.md F11-F13).
func TestEnumerateCrashes(t *testing.T) {
	testutil.Long(t)
	all := newTally()
	for i, script := range scripts() {
		for _, policy := range []Policy{{}, {Mode: Never}} {
			enumerateCrashes(t, all, script, policy, uint64(i))
		}
	}
	all.report(t)
	all.must(t, complete, torn)
}

func enumerateCrashes(t testing.TB, all *tally, script []string, policy Policy, seed uint64) {
	enumerateGrowing(t, all, script, policy, segmentBytesMin, seed)
}

// TestEnumerateGrowth is like TestEnumerateCrashes, but the log starts with small segments and makes later ones larger.
// This covers the removal of the small segments, which are never reused.
func TestEnumerateGrowth(t *testing.T) {
	testutil.Long(t)
	all := newTally()
	for i, script := range scripts() {
		enumerateGrowing(t, all, append(slices.Clone(script), fixedScript...), Policy{}, 3*segmentBytesMin, uint64(i))
	}
	all.must(t, complete, torn)
}

// enumerateGrowing is like enumerateCrashes, for a log whose segments grow up to the given size.
func enumerateGrowing(t testing.TB, all *tally, script []string, policy Policy, size int64, seed uint64) {
	baseline := newGrowingRun(t, memfs.New(), 1, policy, size)
	baseline.m.CrashAt(0)
	if err := baseline.play(script); err != nil {
		t.Fatalf("script %d: %v", seed, err)
	}
	ops := baseline.m.Ops()
	if s := baseline.l.Stats(); seed == 0 && s.Recycled == 0 || ops < 60 {
		t.Fatalf("script %d is too short or recycles no segment: %d operations, %+v", seed, ops, s)
	}
	for at := 1; at <= ops; at += stride {
		r := newGrowingRun(t, memfs.New(), 1, policy, size)
		r.m.CrashAt(at)
		if err := r.play(script); !errors.Is(err, memfs.ErrCrashed) {
			t.Fatalf("script %d, crash at operation %d: %v", seed, at, err)
		}
		for _, loss := range memfs.Losses() {
			row := fmt.Sprintf("crash, fsync %v, %v", policy, loss)
			for try := range triesOf(loss) {
				m := r.m.Clone()
				salt := uint64(at)<<8 | uint64(loss)<<4 | try
				m.PowerLoss(loss, seed<<32|salt)
				what := fmt.Sprintf("script %d, operation %d of %d, try %d", seed, at, ops, try)
				if rep, _ := InspectFS(m, testDir, nil); rep.Verdict.Torn && !rep.Verdict.Unfinished &&
					policy.Mode == Always && loss != memfs.KeepGarbage {
					all.note(row, silent, fmt.Errorf("an unfinished write looks like damage: %v", rep.Verdict), what)
				}
				if try == 0 {
					r.recoverTwice(all, m, salt, what)
				}
				r.survive(all, row, m, salt, what)
			}
		}
		r.m.Reboot()
		r.acked = r.returned // a process crash must not lose any completed write, synced or not
		r.survive(all, fmt.Sprintf("process crash, fsync %v", policy), r.m, uint64(at)<<8,
			fmt.Sprintf("script %d, operation %d of %d", seed, at, ops))
	}
}

// triesOf returns how many times to simulate a kind of power loss. Randomized kinds are simulated more than once.
func triesOf(loss memfs.Loss) uint64 {
	if loss == memfs.KeepPrefix || loss == memfs.KeepSectors || loss == memfs.KeepGarbage {
		return 2
	}
	return 1
}

// survive replays the crashed log on m and checks the result. It then appends more records, loses power again, and
// checks that result too.
func (r *run) survive(all *tally, row string, m *memfs.FS, salt uint64, what string) {
	c := r.configOn(m, salt)
	l, rec, err := openReplay(c)
	if err != nil {
		all.note(row, refused, nil, fmt.Sprintf("%s: %v", what, err), complete, torn)
		return
	}
	o, n, bad := r.outcome(rec, l.Verdict(), nil)
	all.note(row, o, bad, what, complete, torn)
	if bad != nil || o > torn {
		return
	}
	bare := m.Clone() // the replayed records must survive an immediate power loss
	bare.PowerLoss(memfs.LoseAll, 0)
	f := r.fork(m, l, c, n)
	f.again(all, powerAfterRecovery, bare, salt+1, what)
	for _, line := range []string{"append 1/100", "flush", "append 2/700 1/10", "flush", "append 1/50"} {
		if err := f.do(line); err != nil {
			all.note(row, silent, err, what+": using it after recovery")
			return
		}
	}
	losses := memfs.Losses()
	m.PowerLoss(losses[salt%uint64(len(losses))], salt)
	f.again(all, "  used after recovery, power lost again", m, salt+2, what)
}

// The again method replays the log on m after its final crash, and records the outcome.
func (r *run) again(all *tally, row string, m *memfs.FS, salt uint64, what string) {
	l, rec, err := openReplay(r.configOn(m, salt))
	if err != nil {
		all.note(row, refused, nil, fmt.Sprintf("%s: %v", what, err), complete, torn)
		return
	}
	o, _, bad := r.outcome(rec, l.Verdict(), nil)
	if row == powerAfterRecovery {
		all.note(row, o, bad, fmt.Sprintf("%s: %v", what, l.Verdict()), complete)
		return
	}
	all.note(row, o, bad, what, complete, torn)
}

// powerAfterRecovery is the name of the test case in which power is lost right after Replay. In that case the log must
// keep every replayed record and end cleanly.
const powerAfterRecovery = "  then power lost right after recovery"

// recoverTwice interrupts the recovery of the log on m with another power loss, at each operation in turn. It checks
// that a second recovery still finds every acknowledged record.
func (r *run) recoverTwice(all *tally, m *memfs.FS, salt uint64, what string) {
	for op := 1; ; op++ {
		cut := m.Clone()
		cut.CrashAt(op)
		_, _, err := openReplay(r.configOn(cut, salt))
		if !errors.Is(err, memfs.ErrCrashed) {
			return // Recovery ended before the injected crash. If it failed, run.survive reports the error.
		}
		losses := memfs.Losses()
		cut.PowerLoss(losses[(op+int(salt))%len(losses)], salt+uint64(op))
		r.again(all, "  then a crash in recovery, at every operation", cut, salt+1,
			fmt.Sprintf("%s, recovery crashes at operation %d", what, op))
	}
}

// failure is an error to inject, with the kinds of operation that can return it.
type failure struct {
	name      string
	kinds     []string
	err       error
	transient bool // the log must remain usable once the cause is gone
}

// writes lists the operations that need disk space.
var writes = []string{"writev", "preallocate", "create", "rename"}

var failures = []failure{
	{"EIO", append(writes, "remove", "mkdirall"), syscall.EIO, false},
	{"EIO in one sync", syncs, syscall.EIO, false},
	{"ENOSPC in one sync", syncs, syscall.ENOSPC, false},
	{"EINTR in one sync", syncs, syscall.EINTR, false},
	{"ENOSPC", writes, syscall.ENOSPC, true},
	{"EDQUOT", append(writes, "remove"), syscall.EDQUOT, true},
	{"short write", []string{"writev", "preallocate"},
		&memfs.PartialError{Bytes: vfs.SectorSize, Err: syscall.ENOSPC}, true},
	{"short write inside a sector", []string{"writev", "preallocate"},
		&memfs.PartialError{Bytes: 700, Err: syscall.EIO}, false},
	{"EINTR in fallocate", []string{"preallocate"}, &memfs.PartialError{Bytes: 5000, Err: syscall.EINTR}, true},
	{"EMFILE", []string{"create", "open", "openread", "list", "lock", "syncdir"}, syscall.EMFILE, true},
	{"EIO in a read", []string{"readat", "list"}, syscall.EIO, false},
}

var syncs = []string{"sync", "datasync", "syncdir"}

// traced runs the script and returns all of its file system operations, including reads.
func traced(t testing.TB, script []string) []memfs.Op {
	var ops []memfs.Op
	r := newRun(t, memfs.New(), 1, Policy{})
	r.m.SetHook(func(op memfs.Op) error { ops = append(ops, op); return nil })
	if err := r.play(script); err != nil {
		t.Fatal(err)
	}
	return ops
}

// failing runs the script and makes up to "times" file system operations return an error. The first to fail is the
// operation with index "at". After that, an operation fails if the "also" function returns true for it.
func failing(t testing.TB, script []string, at, times int, also func(memfs.Op) bool, answer error) (r *run, err error) {
	n, left := 0, times
	r = newRun(t, memfs.New(), 1, Policy{})
	r.m.SetHook(func(op memfs.Op) error {
		if n++; n-1 == at || n-1 > at && left > 0 && also(op) {
			left--
			return answer
		}
		return nil
	})
	return r, r.play(script)
}

// TestEnumerateFailures makes each file system operation fail with each error that it can return
// (docs/reference/faults.md F14, F15).
//
// After a fatal error, the log must keep returning that error, because continuing after a failed sync would acknowledge
// data that the kernel has dropped. After a transient error, a retry must succeed once the cause is gone. In both
// cases, acknowledged records must survive a restart or a power loss.
func TestEnumerateFailures(t *testing.T) {
	testutil.Long(t)
	all := newTally()
	retried := 0
	for i, script := range scripts() {
		retried += enumerateFailures(t, all, script, uint64(i))
	}
	if retried == 0 {
		t.Error("no write found the disk full and was repeated")
	}
	all.report(t)
	all.must(t, complete, torn)
}

func enumerateFailures(t testing.TB, all *tally, script []string, seed uint64) (retried int) {
	for at, op := range traced(t, script) {
		for _, f := range failures {
			if at%stride != 0 || !slices.Contains(f.kinds, op.Kind) {
				continue
			}
			what := fmt.Sprintf("script %d, operation %d, %s of %s", seed, at, op.Kind, op.Name)
			if !f.transient {
				r, _ := enumerateFailure(t, all, script, f, f.name, at, 1, what)
				retried += r.full
				continue
			}
			r, err := enumerateFailure(t, all, script, f, f.name, at, 1+at%3, what)
			retried += r.full
			if err != nil && !r.restarting {
				all.note(f.name, silent, fmt.Errorf("the log still fails after the transient error is gone: %w",
					err), what)
			}
			enumerateFailure(t, all, script, f, f.name+", permanent", at, 1<<30, what)
		}
	}
	return retried
}

// enumerateFailure runs the script with one injected failure. It then checks recovery after a power loss and after a
// process crash.
func enumerateFailure(t testing.TB, all *tally, script []string, f failure, row string, at, times int, what string) (*run, error) {
	r, err := failing(t, script, at, times, func(op memfs.Op) bool { return slices.Contains(f.kinds, op.Kind) }, f.err)
	if bad := r.finished(err, f); bad != nil {
		all.note(row, silent, bad, what)
	}
	for i, loss := range []memfs.Loss{memfs.LoseAll, memfs.LoseNone, memfs.KeepGarbage} {
		m := r.m.Clone()
		m.PowerLoss(loss, uint64(at))
		r.survive(all, row+", then power loss", m, uint64(at*4+i), what+", "+loss.String())
	}
	r.m.Reboot()
	r.survive(all, row+", then a new process", r.m, uint64(at*4+3), what)
	return r, err
}

// finished returns an error if the log handled the injected failure f incorrectly. err is the script's result, and must
// be nil or the injected error. After a fatal failure, every later call must return that error. After a transient
// failure, the log must still work.
func (r *run) finished(err error, f failure) error {
	if err == nil {
		return nil
	}
	answer := f.err
	if part, ok := errors.AsType[*memfs.PartialError](answer); ok {
		answer = part.Err
	}
	if !errors.Is(err, answer) {
		return fmt.Errorf("the script ended with %w, not with %w", err, answer)
	}
	if r.restarting {
		return nil
	}
	if f.transient {
		if _, again := r.l.Sync(); !errors.As(err, new(*FullError)) || again != nil {
			return fmt.Errorf("transient error %w was fatal to the log: %v", err, again)
		}
		return nil
	}
	if _, again := r.l.Sync(); again == nil || !errors.Is(again, answer) {
		return fmt.Errorf("after %w Sync returns %v", err, again)
	}
	if _, again := r.l.Append(nil); !errors.Is(again, answer) {
		return fmt.Errorf("after %w Append returns %v", err, again)
	}
	if again := r.l.Close(); !errors.Is(again, answer) {
		return fmt.Errorf("after %w Close returns %v", err, again)
	}
	return nil
}

// TestEnumerateLies simulates a disk that reports success for a write or sync without performing it, and then loses
// power. No software can prevent that data loss, but the log must detect it. The exception is when the log's last write
// is lost entirely, because only other nodes can detect that.
func TestEnumerateLies(t *testing.T) {
	testutil.Slow(t)
	all := newTally()
	for i, script := range scripts() {
		enumerateLies(t, all, script, uint64(i))
	}
	all.report(t)
	all.must(t, complete, torn, refused, ambiguous, needsPeers)
}

func enumerateLies(t testing.TB, all *tally, script []string, seed uint64) {
	any := []outcome{complete, torn, refused, ambiguous, needsPeers}
	for at, op := range traced(t, script) {
		what := fmt.Sprintf("script %d, operation %d, %s of %s at %d", seed, at, op.Kind, op.Name, op.Off)
		if at%stride != 0 {
			continue
		}
		switch op.Kind {
		case "writev":
			r, err := failing(t, script, at, 1, nil, memfs.ErrLie)
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			r.m.PowerLoss(memfs.LoseAll, 0)
			r.reread(all, "lost write, then power loss", r.m, uint64(at), what, any...)
		case "datasync", "sync", "syncdir":
			n := 0
			r := newRun(t, memfs.New(), 1, Policy{})
			r.m.SetHook(func(memfs.Op) error {
				switch n++; {
				case n-1 < at:
					return nil
				case n-1 == at:
					return memfs.ErrLie
				}
				return memfs.ErrCrashed
			})
			_ = r.play(script) // the script is expected to fail with the injected crash
			for _, loss := range memfs.Losses() {
				m := r.m.Clone()
				m.PowerLoss(loss, uint64(at))
				r.reread(all, "skipped sync, then "+loss.String(), m, uint64(at), what, any...)
			}
		}
	}
}

// reread replays the log on m and records the outcome. If the log opens, reread appends a record and replays again, to
// check that truncated records do not reappear.
func (r *run) reread(all *tally, row string, m *memfs.FS, salt uint64, what string, allowed ...outcome) {
	c := r.configOn(m, salt)
	l, rec, err := openReplay(c)
	var v Verdict
	if err == nil {
		v = l.Verdict()
	}
	o, n, bad := r.outcome(rec, v, err)
	all.note(row, o, bad, fmt.Sprintf("%s: %v %v", what, v, err), allowed...)
	if err != nil || bad != nil {
		return
	}
	f := r.fork(m, l, c, n)
	if err := f.do("append 1/10"); err != nil {
		all.note(row, silent, err, what)
		return
	}
	if err := l.Close(); err != nil {
		all.note(row, silent, err, what)
		return
	}
	f.acked = len(f.items)
	l, rec, err = openReplay(c)
	if err == nil {
		o, _, err = f.outcome(rec, l.Verdict(), nil)
	}
	if err != nil || o != complete {
		all.note(row, silent, err, fmt.Sprintf("%s: used again: %v", what, o))
	}
}
