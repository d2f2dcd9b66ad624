package snapshotter

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// host is a fake Host with a manual clock. It queues background functions in jobs.
type host struct {
	now      int64
	applied  wire.Slot
	logBytes int64
	sent     []wire.Message // copies of the sent messages
	restored wire.Slot
	trimmed  wire.Slot
	jobs     []func()
	stopping chan struct{}
	failed   error
}

func (h *host) Now() int64                  { return h.now }
func (h *host) Applied() wire.Slot          { return h.applied }
func (h *host) LogBytes() int64             { return h.logBytes }
func (h *host) Covered(wire.Slot)           {}
func (h *host) Link(wire.NodeID) flow.State { return flow.State{} }
func (h *host) Trim(upTo wire.Slot)         { h.trimmed = upTo }
func (h *host) Saving(wire.Slot)            {}
func (h *host) Go(fn func()) bool           { h.jobs = append(h.jobs, fn); return true }
func (h *host) Stopping() <-chan struct{}   { return h.stopping }
func (h *host) Fail(err error)              { h.failed = err }

func (h *host) Send(_ wire.NodeID, m *wire.Message) {
	kept := *m
	kept.Data = append([]byte(nil), m.Data...)
	h.sent = append(h.sent, kept)
}

func (h *host) Restore(f *snapshot.File) error {
	h.restored, h.applied = f.Meta.Slot, f.Meta.Slot
	return nil
}

// work runs the queued background functions.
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
		Dir: t.TempDir(), Cluster: 77, Group: 1, SizeMax: 1 << 30, Every: 1000, EveryMax: 4000, Retain: 1000,
		PinMax:     4000,
		ChunkItems: 64, ChunkBytes: 4 << 20, Log: slog.New(slog.DiscardHandler),
	}, h)
	p := k.Steps()
	k.Receiver(func() {})
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return k, h, p
}

// text is a snapshot Body that consists of a string.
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
	j.Write(Position{Slot: s, Ballot: 1}, text(state))
	h.work()
	if k.Newest() != s || k.Busy() || k.Fault() != "" {
		t.Fatalf("newest %d, want %d: %s", k.Newest(), s, k.Fault())
	}
}

// TestProgress checks that both writing and verifying a snapshot count as progress. Otherwise a backup would leave a
// node that is working.
func TestProgress(t *testing.T) {
	k, h, _ := newKeeper(t)
	h.take(t, k, 88, "state")
	if got := k.Progress.Load(); got != uint64(len("state")) {
		t.Errorf("%d bytes after writing", got)
	}
	f, err := k.Latest()
	if err != nil || k.Progress.Load() < uint64(f.Size) {
		t.Errorf("%d bytes after verifying: %v", k.Progress.Load(), err)
	}
	if err := k.UseStore(1); err != nil {
		t.Fatal(err)
	}
	counts := func(s wire.Slot) bool {
		before := k.Progress.Load()
		_, ok := k.Checkpoint(Position{Slot: s, Ballot: 1}, text("sessions").Encode)
		return ok && k.Progress.Load() > before
	}
	if !counts(89) {
		t.Error("the commit that precedes a store's snapshot is no progress")
	}
	if k.Begin(); counts(90) {
		t.Error("a commit hides that a snapshot hangs")
	}
}

// TestSendAfterOneGivenUp checks that a peer whose transfer timed out gets a new one soon after asking, without the
// grace period that follows a successful transfer. A quorum may depend on that peer.
func TestSendAfterOneGivenUp(t *testing.T) {
	k, h, p := newKeeper(t)
	h.take(t, k, 88, "state")
	ask := func(want int, what string) {
		t.Helper()
		k.Send(2, 80)
		if got := p.Sends(); got != want {
			t.Fatalf("%s: %d transfers in progress, want %d", what, got, want)
		}
	}

	ask(1, "first")
	p.Send(false)
	if len(h.sent) == 0 {
		t.Fatal("nothing was sent")
	}
	total := h.sent[0].Total
	ask(1, "again during the transfer")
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

// TestLogIsKeptForAPeer checks that the log is not trimmed past a snapshot that a peer is receiving, nor past the slots
// that it then fetches, however long that takes. The log is trimmed once it is too large, or the peer falls silent.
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
	next(11) // the log is still too short to trim
	if at := next(100); at != 10 {
		t.Errorf("trimmed to %d while a peer receives the snapshot of 10", at)
	}
	for s := wire.Slot(11); s < 15; s++ {
		h.now += int64(grace)
		k.Fetching(2, s)
		if at := next(100 * s); at != s {
			t.Errorf("trimmed to %d while a peer fetches the slots above %d", at, s)
		}
	}
	h.logBytes = 5000
	if at := next(2000); at <= 15 {
		t.Errorf("trimmed to %d although the log is too large", at)
	}
	h.logBytes, h.now = 0, h.now+int64(grace)+1
	if at := next(3000); at <= 15 {
		t.Errorf("trimmed to %d although the peer is silent", at)
	}
}

// TestInstall checks that a snapshot written by one keeper can be sent to and installed by another.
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
	if h.restored != 50 || to.Newest() != 50 || steps.Sends() != 0 || from.Count.Sent.Load() != 1 ||
		to.Count.Installed.Load() != 1 {
		t.Errorf("restored %d, newest %d, %d still being sent", h.restored, to.Newest(), steps.Sends())
	}
}

// TestDueAgain checks that a failed snapshot is retried, but not after every slot, and that a damaged snapshot makes a
// new one due.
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

// TestLargeSnapshotsAreRare checks that the snapshot interval grows with the snapshot size up to EveryMax, and that
// Config.First affects only the first snapshot.
func TestLargeSnapshotsAreRare(t *testing.T) {
	k, _, _ := newKeeper(t)
	k.c.First = 300
	for size, want := range map[int64]int64{0: 300, 1: 1000, 250: 1000, 500: 2000, 1 << 50: 4000} {
		k.Restored(1, size, size)
		if k.Applied(2, want-1) || !k.Applied(3, 1) {
			t.Errorf("with a state of %d bytes a snapshot is not due after %d", size, want)
		}
	}
}

// TestLogReachesTheSnapshotBefore checks that the log reaches back to the previous snapshot for any interval, so that
// there is a fallback if the newest is damaged.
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
				t.Errorf("snapshots of %d bytes: trimmed to %d, beyond the snapshot of slot %d", size,
					h.trimmed, before)
			}
		}
		if h.trimmed == 0 {
			t.Errorf("snapshots of %d bytes: never trimmed", size)
		}
	}
}

// TestMarks checks the trim points that marks computes. Trimming too much would force lagging peers to fetch a
// snapshot, and trimming past the snapshot would lose data.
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

// TestEarlierSnapshotReplacesNothing checks what happens if the replay of the log causes a snapshot at an earlier slot
// than the damaged ones. It must be kept, as the only valid one, and the damaged ones must stay due for replacement.
func TestEarlierSnapshotReplacesNothing(t *testing.T) {
	k, h, _ := newKeeper(t)
	for s := range wire.Slot(Kept) {
		if err := os.WriteFile(filepath.Join(k.c.Dir, snapshot.Name(1, 9-s)), []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	k.damaged.Store(9)
	for _, s := range []wire.Slot{5, 9} {
		if h.take(t, k, s, "state"); k.Overdue(0, 9) != (s < 9) {
			t.Errorf("after a snapshot at slot %d, overdue is %v", s, s >= 9)
		}
		if _, err := os.Stat(filepath.Join(k.c.Dir, snapshot.Name(1, s))); err != nil {
			t.Error(err)
		}
	}
}

// TestReplayKeepsTwoSnapshots writes many snapshots before the replay reaches a damaged one. Keeping all of them could fill
// the disk.
func TestReplayKeepsTwoSnapshots(t *testing.T) {
	k, h, _ := newKeeper(t)
	k.damaged.Store(9)
	for s := wire.Slot(1); s <= 5; s++ {
		h.take(t, k, s, "state")
	}
	for s := wire.Slot(1); s <= 5; s++ {
		_, err := os.Stat(filepath.Join(k.c.Dir, snapshot.Name(1, s)))
		if kept := err == nil; kept != (s >= 4) {
			t.Errorf("the snapshot of slot %d is kept: %v", s, kept)
		}
	}
}

// TestUnreadableSlotIsNotKept checks that the log is trimmed past a slot that a peer needs but that cannot be read. The
// peer would otherwise get neither the slot nor a snapshot.
func TestUnreadableSlotIsNotKept(t *testing.T) {
	k, _, _ := newKeeper(t)
	k.Fetching(2, 4)
	if trim := k.pin(11); trim != 4 {
		t.Errorf("trims up to slot %d, but the peer needs slot 5", trim)
	}
	if k.Unreadable(5); k.pin(11) != 5 || k.pin(3) != 3 {
		t.Errorf("trims up to slots %d and %d, want 5 and 3", k.pin(11), k.pin(3))
	}
}

// TestFetchEndsTransfer loses all acknowledgements of a snapshot. The peer's request for the next slot must end the
// transfer, and a request for an earlier one must not.
func TestFetchEndsTransfer(t *testing.T) {
	k, _, _ := newKeeper(t)
	x := &send{peer: 2, slot: 30, total: 500, acks: make(chan Ack, 1)}
	k.sends.byPeer[2] = x
	if k.Fetching(2, 29); len(x.acks) != 0 {
		t.Fatal("the transfer ends before the peer has the snapshot")
	}
	if k.Fetching(2, 30); len(x.acks) != 1 || <-x.acks != (Ack{Slot: 30, Offset: 500, Total: 500}) {
		t.Error("the transfer continues although the peer has the snapshot")
	}
}
