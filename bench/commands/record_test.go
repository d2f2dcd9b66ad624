package commands

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/userfile"
)

// TestLargeRecordsStayReadable checks that the runs in an experiment's record never take it past the limit of its readers.
func TestLargeRecordsStayReadable(t *testing.T) {
	for items, kept := range map[int]bool{1: true, userfile.MaxItems: false} {
		runs := []*result.Result{{Programs: make([]string, items)}}
		for _, r := range []any{experiment.SweepOf(runs), &compare.Report{RecordsB: runs}, &experiment.GroupsRecord{Runs: runs}} {
			file := filepath.Join(t.TempDir(), "record.json")
			(&app{App: &cli.App{Err: io.Discard}}).saveRecord(r, &outputConfig{file: file})
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if err := userfile.CheckJSON(text); err != nil || bytes.Contains(text, []byte(`"programs"`)) != kept {
				t.Errorf("%T with %d items has %d bytes: %v", r, items, len(text), err)
			}
		}
	}
}

// TestAllFilesOfSweep checks that the page and the index do not break a script that passes results/*.
func TestAllFilesOfSweep(t *testing.T) {
	run := &result.Result{SchemaVersion: result.SchemaVersion, Validity: result.Validity{Verdict: result.Valid},
		Safety: result.Safety{Verdict: result.OK, Linearizable: result.OK}}
	sweep := experiment.SweepOf([]*result.Result{run})
	sweep.Dir = t.TempDir()
	if err := report.WriteSweepDir(sweep); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"report", "trend"} {
		var out, errs strings.Builder
		a := &app{App: &cli.App{Out: &out, Err: &errs}}
		a.saveRecord(run, &outputConfig{file: filepath.Join(sweep.Dir, "run.json")})
		files, _ := filepath.Glob(filepath.Join(sweep.Dir, "*"))
		execute(a, append([]string{command}, files...))
		if out.Len() == 0 || errs.Len() > 0 {
			t.Errorf("%s %s: %s", command, files, &errs)
		}
	}
}
