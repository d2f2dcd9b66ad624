package snapshotter

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// With a store, the log must be trimmed only behind a commit that the store has confirmed. A snapshot must exist only
// from a peer's request until it has been unused for a while, because it is as large as the state.
func TestStoreTrimsAndSnapshotsOnDemand(t *testing.T) {
	k, h, p := newKeeper(t)
	if err := k.UseStore(1); err != nil {
		t.Fatal(err)
	}
	for h.applied < 30 {
		if h.applied++; k.Applied(h.applied, 100) {
			t.Fatal("a periodic snapshot is due")
		}
		if k.CommitDue(0, 0, false) {
			if _, ok := k.Checkpoint(Position{Slot: h.applied, Ballot: 1}, text("sessions").Encode); !ok || h.applied%10 != 0 {
				t.Fatalf("checkpoint of slot %d: %s", h.applied, k.Fault())
			}
			k.Committed(h.applied-10, false) // the store lags by one commit
		}
	}
	if h.trimmed != 10 {
		t.Errorf("trimmed up to slot %d, want the retained log before slot 20", h.trimmed)
	}
	k.Committed(30, false)

	k.Send(2, 5)
	if p.SendDue() || !k.Wanted() {
		t.Fatal("the transfer does not wait for a snapshot")
	}
	h.take(t, k, 30, "state")
	p.Send(false)
	files := func(want int) {
		t.Helper()
		k.RemoveUnused()
		h.work()
		if names, _ := os.ReadDir(k.c.Dir); len(names) != want {
			t.Fatalf("files %v, want %d", names, want)
		}
	}
	h.now += 2 * int64(snapshotIdle)
	files(2)
	m := h.sent[0]
	k.Acked(2, Ack{Slot: m.Slot, Offset: m.Total, Total: m.Total})
	p.Send(false)
	files(2)
	h.now += int64(snapshotIdle)
	files(1)
	if k.Newest() != 0 || k.Durable() != wire.Slot(30) {
		t.Errorf("newest snapshot %d, durable slot %d", k.Newest(), k.Durable())
	}
}

// A store holds its uncommitted writes uncompressed, so a small log must not postpone the commit. A snapshot must not
// fill the disk, and a transfer must not keep asking for one that fails.
func TestStoreLimits(t *testing.T) {
	k, h, p := newKeeper(t)
	if err := k.UseStore(1); err != nil {
		t.Fatal(err)
	}
	h.applied = 1
	if k.Applied(1, 10); k.CommitDue(1, 10, false) || !k.CommitDue(1, commitBytes, false) {
		t.Error("the uncompressed size does not decide when to commit")
	}
	if k.CommitDue(16000, 10, false) || !k.CommitDue(16384, 10, false) {
		t.Error("the number of commands does not decide when to commit")
	}
	var buffer testBuffer
	if k.UseWriteBuffer(&buffer); k.CommitDue(1<<20, 10, false) || !k.CommitDue(1, bufferedCommitBytes, false) {
		t.Error("with a write buffer, the log alone must decide")
	}
	if buffer = true; !k.CommitDue(1, 10, false) {
		t.Error("a full buffer is not committed")
	}
	k.c.Free = func() int64 { return 100 }
	full := k.checkSpace(101)
	if err := k.checkSpace(100); err != nil || !errors.Is(full, syscall.ENOSPC) {
		t.Fatalf("with enough space: %v; without: %v", err, full)
	}
	k.Send(2, 1)
	k.Begin().Failed(1, full)
	if p.Send(false); p.Sends() != 0 || k.wanted() {
		t.Error("the transfer still waits")
	}
	if k.Send(2, 1); k.wanted() {
		t.Error("the transfer is repeated at once")
	}
	h.now += int64(Retry)
	if k.Send(2, 1); !k.wanted() {
		t.Error("the peer cannot ask again")
	}
}

// A full log takes no slot that could trigger a commit, so the group would hang until commitAge has passed.
func TestFullLogMakesCommitOverdue(t *testing.T) {
	k, h, _ := newKeeper(t)
	if k.ExpediteCommit() {
		t.Error("a commit is due without a store")
	}
	if err := k.UseStore(1); err != nil {
		t.Fatal(err)
	}
	h.now = 100
	if k.ExpediteCommit() || k.CommitOverdue() {
		t.Error("a commit is due although nothing is uncommitted")
	}
	k.Uncommitted()
	if k.CommitOverdue() {
		t.Fatal("the commit is overdue at once")
	}
	if !k.ExpediteCommit() || !k.CommitOverdue() {
		t.Error("the commit still waits although the log is full")
	}
	if k.ExpediteCommit() {
		t.Error("the same commit is news twice")
	}
}

type testBuffer bool

func (b *testBuffer) WriteBufferFull() bool { return bool(*b) }
