package datadir

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// TestVerdictOfAStart checks the table of verdicts in node-identity.md on real directories. A group that got a lower
// verdict, or none, would vote without the votes that it has lost.
func TestVerdictOfAStart(t *testing.T) {
	type history []func(*testDir)
	var (
		unfinished = func(d *testDir) { d.mark("unfinished write: torn") }
		damaged    = func(d *testDir) { d.mark("a sector is gone") }
		reported   = func(d *testDir) { d.reason = "a peer knows a later start" }
		stopped    = func(d *testDir) { d.NoteCleanStop(d.start(Loader{}).length) }
		voted      = func(d *testDir) { d.append(recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch())) }
		lost       = (*testDir).loseLog
		rebooted   = func(d *testDir) {
			d.expect(relaxedFsync, remedy.Intact)
			d.boot("second")
		}
		copied      = Loader{Copied: true}
		vouched     = Loader{AcceptTornTail: true}
		vouchedCopy = Loader{Copied: true, AcceptTornTail: true}
		trustedCopy = Loader{Copied: true, AcceptTornTail: true, TrustsCopy: true}
	)
	for name, c := range map[string]struct {
		history history
		l       Loader
		want    remedy.Verdict
		reason  string // a part of what each group reports
	}{
		"crash":                      {nil, Loader{}, remedy.Intact, ""},
		"clean stop":                 {history{stopped}, Loader{}, remedy.Intact, ""},
		"vouched without need":       {nil, vouched, remedy.Intact, ""},
		"vouched damage":             {history{damaged}, vouched, remedy.Vouched, "vouched"},
		"vouched damage, reboot":     {history{rebooted, damaged}, vouched, remedy.Vouched, "vouched"},
		"vouched copy in recovery":   {history{voted, reported}, trustedCopy, remedy.Vouched, "vouched"},
		"unfinished write":           {history{unfinished}, Loader{}, remedy.UnfinishedWrite, "torn"},
		"reboot":                     {history{rebooted}, Loader{}, remedy.Rebooted, "restarted"},
		"reboot, unfinished write":   {history{rebooted, unfinished}, Loader{}, remedy.UnfinishedWrite, "torn"},
		"the same, vouched":          {history{rebooted, unfinished}, vouched, remedy.Rebooted, "restarted"},
		"copy of a stopped node":     {history{stopped}, copied, remedy.Moved, "copy"},
		"copy of a running node":     {nil, copied, remedy.Copied, "copy"},
		"copy with an earlier stop":  {history{stopped, voted}, copied, remedy.Copied, "copy"},
		"copy, unfinished write":     {history{unfinished}, copied, remedy.Copied, "copy"},
		"vouched new copy":           {nil, vouchedCopy, remedy.Copied, "copy"},
		"strict reboot":              {history{rebooted}, Loader{StrictTornTail: true}, remedy.Copied, "restarted"},
		"damage":                     {history{damaged}, Loader{}, remedy.Damaged, "sector"},
		"damage, reboot":             {history{rebooted, damaged}, Loader{}, remedy.Damaged, "sector"},
		"rollback, unfinished write": {history{voted, unfinished, reported}, Loader{}, remedy.Damaged, "later start"},
		"vouched rollback":           {history{voted, reported}, vouched, remedy.Damaged, "later start"},
		"vouched older copy":         {history{voted, reported}, vouchedCopy, remedy.Damaged, "later start"},
		"lost log":                   {history{lost}, Loader{}, remedy.Lost, "aside"},
	} {
		t.Run(name, func(t *testing.T) {
			d := twoGroups(t)
			d.boot("first")
			for _, event := range c.history {
				event(d)
			}
			s := d.expect(c.l, c.want)
			for i, r := range s.replicas {
				votes := r.Suspect == ""
				if votes != (c.want == remedy.Intact) || r.TornTail != c.want.BestEffort() || !strings.Contains(r.Suspect, c.reason) {
					t.Errorf("group %d recovers because of %q, as after a torn tail: %v", i+1, r.Suspect, r.TornTail)
				}
			}
			if got := s.Evidence.Has(remedy.VouchLog | remedy.VouchCopy); got != c.l.AcceptTornTail {
				t.Errorf("an operator has vouched: %v", got)
			}
		})
	}
}

// TestNoVouchingForAnEmptyDirectory checks that AcceptTornTail is refused unless some group has held a promise. A
// directory that started empty has certainly lost the votes that they know of.
func TestNoVouchingForAnEmptyDirectory(t *testing.T) {
	inEachGroup(t, "promise", func(t *testing.T, d *testDir, g wire.GroupID) {
		d.reason = "a peer knows another directory"
		d.expect(Loader{}, remedy.Lost)
		if err := d.start(Loader{AcceptTornTail: true}).err; !errors.Is(err, ErrLogLost) {
			t.Errorf("vouching returns %v", err)
		}
		d.append(wire.PromiseRecord(7, g, 1, wire.NewBallot(1, 1), 0, nil))
		d.expect(Loader{AcceptTornTail: true}, remedy.Damaged)
		d.expect(Loader{AcceptTornTail: true, TrustsCopy: true}, remedy.Vouched)
	})
}

// TestMissingLogIsNoNewNode checks that an unattended node whose log is unmounted before its first snapshot keeps its
// identity. If all nodes did otherwise, they would bootstrap an empty cluster, and later take their logs for diverged ones.
func TestMissingLogIsNoNewNode(t *testing.T) {
	d := twoGroups(t)
	d.must(identity.Create(d.DirFS(), filepath.Join(d.Dir, IdentityFile), 5, 1))
	d.loseLog()
	d.expect(Loader{Unattended: true}, remedy.Lost)
}
