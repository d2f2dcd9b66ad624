package monkey

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestLossesAtLength makes a voter lose data 100 times, in clusters whose members keep changing. No loss may need an operator,
// or lose a write.
func TestLossesAtLength(t *testing.T) {
	testutil.Long(t)
	for cluster := range uint64(10) {
		t.Run(fmt.Sprint(cluster), func(t *testing.T) {
			t.Parallel()
			seed := *firstSeed + 100*cluster
			q := sequence{{"three", seed}}
			for round := range uint64(10) {
				if round%3 == 0 {
					q = append(q, step{"replace", seed + round})
				}
				q = append(q, step{"lose", seed + round + 50})
			}
			if o := play(t, builds{tested: program}, q); o.failure != nil || len(o.steps) != len(q) {
				t.Error(o)
			}
		})
	}
}

// replace replaces a voter of a healthy cluster.
func (s *site) replace() bool {
	s.heal()
	old := s.pick(isVoter)
	s.join(patient)
	s.heal()
	s.change(patient, "remove", fmt.Sprint(old.id))
	s.heal()
	s.halt(old)
	return true
}

// lose wipes, damages, copies or rolls back the directory of a voter. A supervisor restarts it, and that must be enough.
func (s *site) lose() bool {
	s.heal()
	n := s.pick(isVoter)
	if len(s.mistakes) > 0 || len(n.peers) == 1 || !s.mayDamage() {
		return false
	}
	s.halt(n)
	switch loss := oneOf(s, "wipe", "damage", "copy", "old copy", "old volume"); loss {
	case "wipe":
		s.shell("rm -rf %s", n.dir)
	case "damage":
		s.damageLog(n)
	case "copy":
		s.shell("rm -rf old; mv %s old; cp -a old %[1]s", n.dir)
	default:
		s.shell("rm -rf old; cp -a %s old", n.dir)
		s.start(n)
		s.heal()
		s.check()
		s.halt(n)
		if loss == "old volume" { // a snapshot of the volume leaves no sign of a copy
			s.shell("rm old/home")
		}
		s.shell("rm -rf %s; mv old %[1]s", n.dir)
	}
	s.start(n)
	recovered := func() bool { return strings.Contains(n.stderr.String(), "recovery complete") && s.status().code == 0 }
	if !s.eventually(recovered) {
		s.fail(4, "node %d needs an operator\n%s", n.id, s.describe())
	}
	return true
}

// damageLog overwrites a part of a random record.
func (s *site) damageLog(n *node) {
	dir := filepath.Join(s.path(n.dir), "wal")
	var entries []wal.Entry
	_, err := wal.Inspect(dir, func(e *wal.Entry) error {
		entries = append(entries, wal.Entry{File: filepath.Base(e.File), Offset: e.Offset})
		return nil
	})
	s.must(err)
	e := oneOf(s, entries...)
	s.note("# damage %s/wal/%s at offset %d", n.dir, e.File, e.Offset)
	f, err := os.OpenFile(filepath.Join(dir, e.File), os.O_WRONLY, 0)
	s.must(err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damaged damaged"), e.Offset+8)
	s.must(err)
}
