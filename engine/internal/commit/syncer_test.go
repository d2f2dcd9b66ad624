package commit

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// journal is a fake Log and Host that records calls in order.
type journal struct {
	mu         sync.Mutex
	lines      []string
	hold       chan struct{} // Sync blocks until it can receive from this channel
	failing    error         // the error that Sync returns
	full       []error       // errors for the next calls to Append, MarkSuspect and ClearSuspect
	failed     chan error
	recovering bool
}

func newJournal() *journal {
	return &journal{hold: make(chan struct{}), failed: make(chan error, 1)}
}

func (j *journal) note(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, fmt.Sprintf(format, args...))
}

func (j *journal) count() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.lines)
}

func (j *journal) take() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	lines := j.lines
	j.lines = nil
	return lines
}

func (j *journal) room() (err error) {
	if len(j.full) > 0 {
		err, j.full = j.full[0], j.full[1:]
	}
	return err
}

func (j *journal) Append(recs []wire.Record) (wire.LSN, error) {
	for _, r := range recs {
		j.note("append %d/%d", r.Group, r.Slot)
	}
	return 0, j.room()
}

func (j *journal) Sync() (wire.LSN, error) {
	<-j.hold
	j.note("sync")
	j.mu.Lock()
	defer j.mu.Unlock()
	return 0, j.failing
}

func (j *journal) RereadAtMost(g wire.GroupID, _, last wire.Slot, _ int64) ([]wire.Record, wire.Slot, error) {
	j.note("read of group %d", g)
	return nil, last, nil
}

func (j *journal) MarkSuspect(string) error { j.note("mark suspect"); return j.room() }
func (j *journal) ClearSuspect() error      { j.note("clear suspect"); return j.room() }

func (j *journal) Send(to wire.NodeID, f *wire.Buffer) bool {
	j.note("send %s", f.Bytes())
	f.Release()
	return true
}

func (j *journal) Now() int64                 { return 0 }
func (*journal) Written([]wire.Record, int64) {}
func (j *journal) Synced(int64)               {}
func (j *journal) Recovering() bool           { return j.recovering }
func (j *journal) Wait(err error) bool        { j.note("wait: %v", err); return true }
func (j *journal) Resumed()                   {}
func (j *journal) Fail(err error)             { j.failed <- err }

// group is a fake Owner.
type group struct {
	id          wire.GroupID
	mu          sync.Mutex
	durable     wire.LSN
	lossReports uint64
	backlog     int64
	notified    chan wire.LSN
}

func newGroup(id wire.GroupID) *group { return &group{id: id, notified: make(chan wire.LSN, 8)} }

func (g *group) Durable(upTo wire.LSN, _ int64) {
	g.mu.Lock()
	g.durable = upTo
	g.mu.Unlock()
	g.notified <- upTo
}

func (g *group) LossReports() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.lossReports
}

func (g *group) Done(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.backlog -= bytes
}

// work returns a Work with a record for slot, unless slot is 0, and a gated message with text, unless text is empty.
func (g *group) work(slot wire.Slot, last wire.LSN, text string) *Work {
	w := NewWork(g, g.id)
	if slot > 0 {
		w.Records = append(w.Records, wire.Record{Group: g.id, Slot: slot, Frame: wire.GetCopy([]byte("record"))})
		w.Last, w.Bytes = last, 6
		g.mu.Lock()
		g.backlog += 6
		g.mu.Unlock()
	}
	if text != "" {
		w.Gated = append(w.Gated, Message{To: 2, Frame: wire.GetCopy([]byte(text))})
	}
	return w
}

func checkLines(t *testing.T, j *journal, want ...string) {
	t.Helper()
	if lines := j.take(); !slices.Equal(lines, want) {
		t.Errorf("got  %q\nwant %q", lines, want)
	}
}

// TestGroupCommit checks that work queued during one sync shares the next write and sync, and that no message is sent
// and no owner notified before its sync. Otherwise a crash could lose a vote that a peer has already counted.
func TestGroupCommit(t *testing.T) {
	testcluster.CheckReleased(t)
	j, a, b := newJournal(), newGroup(1), newGroup(2)
	s := New(j, j)
	go s.Run()
	s.Put(a.work(1, 1, "a"))
	testcluster.Eventually(t, "the first append", func() bool { return j.count() == 1 })
	s.Put(b.work(7, 1, "b"))
	s.Put(a.work(2, 2, "c"))
	s.Put(a.work(0, 0, "d")) // has no record, but must wait for the earlier ones
	checkLines(t, j, "append 1/1")
	if len(a.notified) > 0 {
		t.Fatal("durable before the sync")
	}
	j.hold <- struct{}{}
	j.hold <- struct{}{}
	s.Close()
	checkLines(t, j, "sync", "send a", "append 2/7", "append 1/2", "sync", "send b", "send c", "send d")
	if a.durable != 2 || b.durable != 1 || a.backlog != 0 || b.backlog != 0 {
		t.Errorf("durable %d and %d, backlog %d and %d", a.durable, b.durable, a.backlog, b.backlog)
	}
}

// TestFailureIsFinal checks that after a failed sync no gated message is sent and nothing more is written, even if the
// disk recovers.
func TestFailureIsFinal(t *testing.T) {
	testcluster.CheckReleased(t)
	broken := errors.New("broken disk")
	j, g := newJournal(), newGroup(1)
	j.failing = broken
	s := New(j, j)
	go s.Run()
	s.Put(g.work(1, 1, "a"))
	j.hold <- struct{}{}
	if err := <-j.failed; !errors.Is(err, broken) {
		t.Errorf("%v", err)
	}
	j.mu.Lock()
	j.failing = nil
	j.mu.Unlock()
	s.Put(g.work(2, 2, "b"))
	s.Close()
	s.Put(g.work(3, 3, "c"))
	checkLines(t, j, "append 1/1", "sync")
	if g.durable != 0 || g.backlog != 0 {
		t.Errorf("durable %d, backlog %d", g.durable, g.backlog)
	}
}

// TestLossReportDropsGatedMessages checks that messages built before a node learned that it lost votes are dropped
// after the sync. A peer could otherwise receive, for example, a Prepare that reuses an old ballot.
func TestLossReportDropsGatedMessages(t *testing.T) {
	testcluster.CheckReleased(t)
	j, g := newJournal(), newGroup(1)
	s := New(j, j)
	go s.Run()
	s.Put(g.work(1, 1, "as a member"))
	testcluster.Eventually(t, "the first append", func() bool { return j.count() == 1 })
	g.mu.Lock()
	g.lossReports++
	g.mu.Unlock()
	j.hold <- struct{}{}
	after := g.work(2, 2, "as a suspect")
	after.LossReports = 1
	s.Put(after)
	j.hold <- struct{}{}
	s.Close()
	checkLines(t, j, "append 1/1", "sync", "append 1/2", "sync", "send as a suspect")
}

// TestFullDisk checks that the syncer resumes after a full disk without duplicating or skipping records, and that it
// keeps the recovery marker while another group is recovering.
func TestFullDisk(t *testing.T) {
	testcluster.CheckReleased(t)
	j, a, b := newJournal(), newGroup(1), newGroup(2)
	full := &wal.FullError{Written: 1, Err: errors.New("no room")}
	j.full = []error{full, nil, full, nil, nil}
	s := New(j, j)
	p := s.Steps()
	s.Put(a.work(1, 1, "a"))
	s.Put(b.work(2, 1, "b"))
	recovered := a.work(0, 0, "")
	recovered.RecoveryReason, recovered.Recovered = "a sector is gone", true
	s.Put(recovered)
	if !p.WriteDue() || p.SyncDue() {
		t.Error("no write is due")
	}
	if err := p.Write(); err != nil {
		t.Fatal(err)
	}
	go func() { j.hold <- struct{}{} }()
	if err := p.Sync(); err != nil {
		t.Fatal(err)
	}
	text := "wait: " + full.Error()
	checkLines(t, j, "append 1/1", "append 2/2", text, "append 2/2", "sync", "send a", "send b", "mark suspect", text,
		"mark suspect", "clear suspect")
	j.recovering = true
	recovered = b.work(0, 0, "")
	recovered.Recovered = true
	s.Put(recovered)
	if err := errors.Join(p.Write(), p.Sync()); err != nil {
		t.Fatal(err)
	}
	checkLines(t, j)
	if p.WriteDue() || p.SyncDue() {
		t.Error("something is left to do")
	}
	s.Put(a.work(3, 2, "c"))
	close(j.hold)
	p.Close()
	checkLines(t, j, "append 1/3", "sync", "send c")
}

// TestReadsYieldToVotes checks that a vote waits for at most one log read, even if a lagging peer has triggered reads
// in many groups.
func TestReadsYieldToVotes(t *testing.T) {
	testcluster.CheckReleased(t)
	j, a, b := newJournal(), newGroup(1), newGroup(2)
	close(j.hold)
	s := New(j, j)
	for _, g := range []*group{a, b} {
		w := g.work(0, 0, "")
		w.Read = &Read{Done: (*Read).Release}
		s.Put(w)
	}
	steps := s.Steps()
	defer steps.Close()
	for slot := range wire.Slot(2) {
		s.Put(a.work(slot+1, wire.LSN(slot+1), "vote"))
		if err := errors.Join(steps.Write(), steps.Sync()); err != nil {
			t.Fatal(err)
		}
	}
	checkLines(t, j, "append 1/1", "sync", "send vote", "read of group 1", "append 1/2", "sync", "send vote",
		"read of group 2")
}

// attentiveHost also records the calls that tell the node how its disk is doing.
type attentiveHost struct{ *journal }

func (h attentiveHost) Synced(int64) { h.note("synced") }
func (h attentiveHost) Resumed()     { h.note("resumed") }

// TestHostLearnsOfRealWritesOnly checks what the node is told about its disk. A round without records says nothing about
// the disk's latency, and a node that has waited for space must accept commands again once a write succeeds, not before.
func TestHostLearnsOfRealWritesOnly(t *testing.T) {
	testcluster.CheckReleased(t)
	j, g := newJournal(), newGroup(1)
	close(j.hold)
	s := New(attentiveHost{j}, j)
	steps := s.Steps()
	defer steps.Close()
	round := func(w *Work, want ...string) {
		t.Helper()
		s.Put(w)
		if err := errors.Join(steps.Write(), steps.Sync()); err != nil {
			t.Fatal(err)
		}
		checkLines(t, j, want...)
	}
	round(g.work(1, 1, ""), "append 1/1", "resumed", "sync", "synced")
	round(g.work(0, 0, "a"), "send a")
	full, mark := &wal.FullError{Err: errors.New("no room")}, g.work(0, 0, "")
	j.full, mark.RecoveryReason = []error{full}, "a sector is gone"
	round(mark, "mark suspect", "wait: "+full.Error(), "mark suspect", "resumed")
}

// TestUngroupedRound checks the build that group commit is measured against. Records must share no sync, and a message
// must wait for its own records but not for later ones. Otherwise the published gain would be wrong.
func TestUngroupedRound(t *testing.T) {
	testcluster.CheckReleased(t)
	j := newJournal()
	g := newGroup(1)
	close(j.hold)
	two := g.work(1, 2, "a")
	two.Records = append(two.Records, wire.Record{Group: 1, Slot: 2, Frame: wire.GetCopy([]byte("record"))})
	s := New(j, j)
	s.begin([]*Work{two, g.work(0, 0, "b"), g.work(3, 3, "c")})
	if err := s.ungroupedRound(); err != nil {
		t.Fatal(err)
	}
	s.dropRound()
	checkLines(t, j, "append 1/1", "sync", "append 1/2", "sync", "send a", "send b", "append 1/3", "sync", "send c")
}
