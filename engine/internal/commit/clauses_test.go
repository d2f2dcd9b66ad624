package commit

import (
	"errors"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// impatientHost gives up at once when the disk is full.
type impatientHost struct{ *journal }

func (h impatientHost) Wait(error) bool { h.note("wait"); return false }

// TestUnfinishedRound checks that no later vote is written or sent while a record or the recovery marker before it is
// missing, and that only a full disk is retried.
func TestUnfinishedRound(t *testing.T) {
	testcluster.CheckReleased(t)
	broken, full := errors.New("broken disk"), &wal.FullError{Err: errors.New("no room")}
	marked := []string{"sync", "send a", "mark suspect"}
	for name, c := range map[string]struct {
		errs []error // of the append, and of each attempt to set the marker
		want []string
	}{
		"append fails":      {[]error{broken}, nil},
		"append is full":    {[]error{full}, []string{"wait"}},
		"marker fails":      {[]error{nil, broken}, marked},
		"marker stays full": {[]error{nil, full, full}, append(marked, "wait", "sync", "mark suspect", "wait")},
		"marker was full": {[]error{nil, full},
			append(marked, "wait", "sync", "mark suspect", "append 1/2", "sync", "send b")},
	} {
		t.Run(name, func(t *testing.T) {
			j, g := newJournal(), newGroup(1)
			j.full = c.errs
			close(j.hold)
			s := New(impatientHost{j}, j)
			p, marker := s.Steps(), g.work(0, 0, "")
			marker.RecoveryReason = "a sector is gone"
			s.Put(g.work(1, 1, "a"))
			s.Put(marker)
			if p.Write() == nil {
				_ = p.Sync() // the journal shows the outcome
			}
			s.Put(g.work(2, 2, "b"))
			p.Close()
			checkLines(t, j, slices.Concat([]string{"append 1/1"}, c.want)...)
		})
	}
}
