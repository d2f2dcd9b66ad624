package snapshotter

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// host is a group whose clock stands still until it is moved. What should run in the background waits in jobs.
type host struct {
	now      int64
	applied  wire.Slot
	logBytes int64
	sent     []wire.Message // without their data
	restored wire.Slot
	trimmed  wire.Slot
	jobs     []func()
	stopping chan struct{}
	failed   error
}

func (h *host) Now() int64                { return h.now }
func (h *host) Applied() wire.Slot        { return h.applied }
func (h *host) LogBytes() int64           { return h.logBytes }
func (h *host) Trim(upTo wire.Slot)       { h.trimmed = upTo }
func (h *host) Go(fn func()) bool         { h.jobs = append(h.jobs, fn); return true }
func (h *host) Stopping() <-chan struct{} { return h.stopping }
func (h *host) Fail(err error)            { h.failed = err }

func (h *host) Send(_ wire.NodeID, m *wire.Message) {
	kept := *m
	kept.Data = append([]byte(nil), m.Data...)
	h.sent = append(h.sent, kept)
}

func (h *host) Restore(f *snapshot.File) error {
	h.restored, h.applied = f.Meta.Slot, f.Meta.Slot
	return nil
}

// work runs what waits in the background.
func (h *host) work() {
	jobs := h.jobs
	h.jobs = nil
	for _, fn := range jobs {
		fn()
	}
}

func newKeeper(t *testing.T) (*Keeper, *host, *Steps) {
	t.Helper()
	h := &host{now: 1, stopping: make(chan struct{})}
	k := New(Config{
		Dir: t.TempDir(), Cluster: 77, Group: 1, SizeMax: 1 << 30, Every: 1000, EveryMax: 4000, Retain: 1000, PinMax: 4000,
		PieceItems: 64, PieceBytes: 4 << 20, Log: slog.New(slog.DiscardHandler),
	}, h)
	p := k.Steps()
	k.Receiver()
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return k, h, p
}

// text is a state.
type text string

func (s text) Encode(w io.Writer) error { _, err := io.WriteString(w, string(s)); return err }
func (s text) Release()                 {}

// take writes a snapshot of slot s.
func (h *host) take(t *testing.T, k *Keeper, s wire.Slot, state string) {
	t.Helper()
	j := k.Begin()
	if j == nil {
		t.Fatal("no snapshot can be begun")
	}
	if k.Begin() != nil {
		t.Fatal("two snapshots are written at once")
	}
	j.Write(s, 1, text(state))
	h.work()
	if k.Newest() != s || k.Busy() || k.Fault() != "" {
		t.Fatalf("newest %d, want %d: %s", k.Newest(), s, k.Fault())
	}
}

// What can go wrong: a peer that was away for so long that its snapshot was given up waits for another one when it is back, as if it
// were busy restoring. A quorum may depend on it.
func TestSendAfterOneGivenUp(t *testing.T) {
	k, h, p := newKeeper(t)
	h.take(t, k, 88, "state")
	ask := func(want int, what string) {
		t.Helper()
		k.Send(2, 80)
		if got := p.Sends(); got != want {
			t.Fatalf("%s: %d under way, want %d", what, got, want)
		}
	}

	ask(1, "first")
	p.Send(false)
	if len(h.sent) == 0 {
		t.Fatal("nothing was sent")
	}
	total := h.sent[0].Total
	ask(1, "again while it is under way")
	h.now += int64(giveUp) + 1
	p.Send(true)
	ask(0, "just given up")
	h.now += int64(Retry)
	ask(1, "a moment later")

	p.Send(false)
	k.Acked(2, Ack{Slot: 88, Offset: total, Total: total})
	p.Send(false)
	h.now += int64(Retry)
	ask(0, "while the peer restores")
	h.now += int64(grace)
	ask(1, "after it had time to")
}

// What can go wrong: the log is trimmed past the snapshot that a peer is receiving, so that the peer needs another one at once, and so
// on for ever; or a peer that never ends keeps the log from being trimmed at all.
func TestLogIsKeptForAPeer(t *testing.T) {
	k, h, p := newKeeper(t)
	h.take(t, k, 10, "state")
	k.Send(2, 5)
	p.Send(false)
	next := func(s wire.Slot) wire.Slot {
		for k.Applied(s, 100); !k.Applied(s, 100); s++ {
		}
		h.trimmed = 0
		h.take(t, k, s, "state")
		return h.trimmed
	}
	next(11) // nothing lies Retain bytes behind yet
	if at := next(100); at != 10 {
		t.Errorf("trimmed to %d while a peer receives the snapshot of 10", at)
	}
	h.logBytes = 4001
	if at := next(200); at <= 10 {
		t.Errorf("trimmed to %d although the log is too large", at)
	}
}

// What can go wrong: what one replica writes another cannot install, or a failure leaves the receiver unable to take the next one.
func TestInstall(t *testing.T) {
	from, sender, steps := newKeeper(t)
	sender.take(t, from, 50, string(make([]byte, 300<<10)))
	to, h, r := newKeeper(t)
	from.Send(2, 1)
	for range 20 {
		steps.Send(false)
		for _, m := range sender.sent {
			m.Group, m.From = 1, 1
			to.steps.r.Put(m.Encode(77))
		}
		sender.sent = nil
		r.Receive()
		for _, m := range h.sent {
			from.Acked(2, Ack{m.Slot, m.Offset, m.Total})
		}
		h.sent = nil
	}
	if h.restored != 50 || to.Newest() != 50 || steps.Sends() != 0 || from.Count.Sent.Load() != 1 || to.Count.Installed.Load() != 1 {
		t.Errorf("restored %d, newest %d, %d still being sent", h.restored, to.Newest(), steps.Sends())
	}
}

// What can go wrong: a snapshot that fails is tried again with every slot, or never; or a damaged one is not replaced because
// nothing makes a new one due.
func TestDueAgain(t *testing.T) {
	k, h, _ := newKeeper(t)
	if k.Applied(1, 999) || !k.Applied(2, 1) {
		t.Fatal("due before the log has grown by Every, or not then")
	}
	broken := errors.New("broken")
	k.Begin().Failed(2, broken)
	if k.Applied(3, 5000) || k.Fault() != broken.Error() || !k.Overdue(0, 3) {
		t.Errorf("after a failure the next slot tries again: %q", k.Fault())
	}
	if !k.Due(3) {
		t.Error("a failed snapshot is not tried again")
	}
	h.take(t, k, 3, "state")
	if k.Overdue(0, 3) || k.Due(3) {
		t.Error("due although nothing has changed")
	}
	file := filepath.Join(k.c.Dir, snapshot.Name(1, 3))
	p, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p[len(p)/2] ^= 1
	if err := os.WriteFile(file, p, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := k.Latest(); err == nil || !k.Overdue(0, 3) || !k.Due(3) {
		t.Errorf("a damaged snapshot is not replaced: %v", err)
	}
}

// What can go wrong: a state many times larger than Every is written again and again, or a huge one lets the log grow without
// bounds; or a member's early first snapshot makes all of its snapshots early.
func TestLargeSnapshotsAreRare(t *testing.T) {
	k, _, _ := newKeeper(t)
	k.c.First = 300
	for size, want := range map[int64]int64{0: 300, 1: 1000, 250: 1000, 500: 2000, 1 << 50: 4000} {
		k.Restored(1, size)
		if k.Applied(2, want-1) || !k.Applied(3, 1) {
			t.Errorf("with a state of %d bytes a snapshot is not due after %d", size, want)
		}
	}
}

// What can go wrong: with a long interval the log no longer reaches the snapshot before, so the newest is the only one to start from.
func TestLogReachesTheSnapshotBefore(t *testing.T) {
	for _, size := range []int64{1, 300, 700, 5000} {
		k, h, _ := newKeeper(t)
		var slot wire.Slot
		for range 3 {
			before := slot
			k.size.Store(size)
			for slot++; !k.Applied(slot, 100); slot++ {
			}
			if h.take(t, k, slot, "state"); h.trimmed > before {
				t.Errorf("snapshots of %d bytes: trimmed to %d, beyond the snapshot of slot %d", size, h.trimmed, before)
			}
		}
		if h.trimmed == 0 {
			t.Errorf("snapshots of %d bytes: never trimmed", size)
		}
	}
}

// The marks decide what may be trimmed: too much, and a lagging peer needs a snapshot at once; a slot above the
// snapshot's, and data is lost.
func TestMarks(t *testing.T) {
	m := newMarks(1000)
	if m.taken(1000) != 0 {
		t.Error("trim of an empty log")
	}
	for s := wire.Slot(1); s <= 500; s++ {
		if m.add(s, 10); s%100 == 0 {
			if m.behind() != 1000 {
				t.Fatalf("slot %d: %d bytes since the last snapshot", s, m.behind())
			}
			trim := m.taken(1000)
			kept := int64(s-trim) * 10
			if s == 100 && trim != 0 && kept < 1000 || s > 100 && (kept < 1000 || kept > 1000+m.step+10) {
				t.Errorf("snapshot at %d: trim %d keeps %d bytes", s, trim, kept)
			}
		}
	}
	if len(m.list) > 40 {
		t.Errorf("%d marks", len(m.list))
	}
	m.restart(900)
	if m.add(901, 10); m.behind() != 10 || m.taken(1000) != 0 {
		t.Error("after a restart")
	}
	if m.failed(); m.behind() != 10 {
		t.Error("a snapshot that failed counts as taken")
	}
}
