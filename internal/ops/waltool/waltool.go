// Package waltool inspects, verifies and repairs a node's data directory, for the command wal.
package waltool

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// Tool holds the destinations of the findings. Its methods accept a data directory or the log directory inside it.
type Tool struct {
	Out   io.Writer
	JSON  func(any) error // if set, Inspect passes values to it, instead of writing text to Out
	Warnf func(format string, args ...any)
}

// logDir returns the log directory: dir/wal if that exists, and otherwise dir itself.
func logDir(dir string) string {
	if info, err := os.Stat(filepath.Join(dir, "wal")); err == nil && info.IsDir() {
		return filepath.Join(dir, "wal")
	}
	return dir
}

// Inspect prints the segments of the log in dir and, if records is set, every record.
func (t Tool) Inspect(dir string, records bool) error {
	var each func(*wal.Entry) error
	if records {
		each = t.printRecord
	}
	report, err := wal.Inspect(logDir(dir), each)
	if report.Identity.Node == 0 {
		return err
	}
	if t.JSON != nil {
		if failed := t.JSON(report); failed != nil {
			return failed
		}
		return err
	}
	fmt.Fprintf(t.Out, "%s: log of node %d of cluster %d, members %v\n", report.Dir, report.Identity.Node,
		report.Identity.Cluster, report.Identity.Members)
	table := tabwriter.NewWriter(t.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "segment\tused\tof\tLSN\tgroups\trecords\tslots\tkinds")
	for _, s := range report.Segments {
		fmt.Fprintf(table, "%s\t%s\t%s\t%d..%d\t%d\t%d\t%s\t%s\n", filepath.Base(s.File), units.ExactBytes(s.Used),
			units.ExactBytes(s.Size),
			s.First, s.Last, s.Groups, s.Records, entries(s.Slots, slotRange), entries(s.Kinds, strconv.Itoa))
	}
	if failed := table.Flush(); failed != nil {
		return failed
	}
	fmt.Fprintf(t.Out, "%d spare segments, %d no longer needed\n", report.Spares, report.GivenUp)
	if err == nil {
		fmt.Fprintf(t.Out, "ends: %s\n", report.Verdict)
	}
	t.printRecovery(dir, report)
	return err
}

// dataDir returns the node's data directory, given either that directory or the log directory inside it.
func dataDir(dir string) string {
	if logDir(dir) == dir && filepath.Base(filepath.Clean(dir)) == "wal" {
		return filepath.Dir(dir)
	}
	return dir
}

func (t Tool) printRecord(e *wal.Entry) error {
	r := &e.Record
	if t.JSON != nil {
		return t.JSON(map[string]any{
			"file": e.File, "offset": e.Offset, "lsn": e.LSN, "kind": r.Kind.String(), "group": r.Group,
			"ballot": r.Ballot, "slot": r.Slot, "chosen": r.Chosen, "bytes": r.Frame.Len(),
		})
	}
	_, err := fmt.Fprintf(t.Out, "%s+%d lsn %d %s group %d slot %d ballot %s chosen %d, %d bytes\n",
		filepath.Base(e.File), e.Offset, e.LSN, r.Kind, r.Group, r.Slot, r.Ballot, r.Chosen, r.Frame.Len())
	return err
}

// entries formats a map as sorted words of the form key:value.
func entries[K comparable, V any](m map[K]V, show func(V) string) string {
	var parts []string
	for key, v := range m {
		parts = append(parts, fmt.Sprintf("%v:%s", key, show(v)))
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func slotRange(s wal.SlotRange) string { return fmt.Sprintf("%d..%d", s.Min, s.Max) }

// Verify checks the log, the "standing" file and every snapshot in a node's data directory.
func (t Tool) Verify(dir string) error {
	report, err := wal.Inspect(logDir(dir), nil)
	if err == nil {
		records := 0
		for _, s := range report.Segments {
			records += s.Records
		}
		_, err = fmt.Fprintf(t.Out, "%s: node %d, %d segments, %d records, ends: %s\n",
			report.Dir, report.Identity.Node, len(report.Segments), records, report.Verdict)
		if err == nil && report.Verdict.Torn {
			_, err = fmt.Fprintln(t.Out, "a torn tail comes from a crash during a write, or from later damage to "+
				"the last write; this log alone"+
				" cannot show which. Nothing was changed")
		}
		t.printRecovery(dir, report)
	}
	if errors.As(err, new(*wal.CorruptError)) {
		err = explainDamage(err, dir)
	}
	return errors.Join(err, engine.CheckStanding(dataDir(dir)), checkSnapshots(dataDir(dir), func(f *snapshot.File) {
		fmt.Fprintf(t.Out, "%s: intact, group %d, slots up to %d\n", f.Path, f.Meta.Group, f.Meta.Slot)
	}), t.verifyStores(dataDir(dir)))
}

// verifyStores checks the stores of --store disk in a node's data directory.
func (t Tool) verifyStores(dir string) error {
	commits, _ := filepath.Glob(filepath.Join(dir, "snap", "ckpt-*"))
	if files, _ := filepath.Glob(filepath.Join(dir, "state", "*", "*")); len(commits)+len(files) == 0 {
		return nil
	}
	if situationIn(dir).StateMachineName != "kv" {
		return fmt.Errorf("it is unknown whether the store in %s is intact, because it belongs to another program: check it "+
			"from that program, with engine.CheckStores", dir)
	}
	intact, err := engine.CheckStores(engine.Config{Dir: dir,
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return diskkv.NewReadOnly() }})
	for _, store := range intact {
		fmt.Fprintf(t.Out, "%s: intact\n", store)
	}
	if errors.Is(err, wal.ErrInUse) {
		t.Warnf("the store in %s is not checked, because its node is running; the node scrubs it", dir)
		return nil
	}
	return explainDamage(err, dir)
}

// checkSnapshots verifies every snapshot in a node's data directory, and calls fn for each intact one.
func checkSnapshots(dir string, fn func(*snapshot.File)) error {
	dir = filepath.Join(dir, "snap")
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		if _, _, ok := snapshot.ParseName(e.Name()); !ok {
			continue
		}
		f, err := snapshot.Verify(nil, filepath.Join(dir, e.Name()))
		if err == nil {
			if _, e := engine.SnapshotMembers(f); errors.Is(e, snapshot.ErrVersion) {
				// the engine's payload has its own format version
				err = fmt.Errorf("%s: %w", f.Path, e)
			}
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		fn(f)
	}
	return errors.Join(errs...)
}

// Repair repairs the log in dir with the records of the logs in from.
func (t Tool) Repair(dir string, from []string, dryRun bool) error {
	// Refuse a directory whose other files have a format that this build does not know, even if the log itself is
	// readable.
	if err := checkSnapshots(dataDir(dir), func(*snapshot.File) {}); errors.Is(err, snapshot.ErrVersion) {
		return err
	}
	if err := engine.CheckStanding(dataDir(dir)); err != nil && !errors.Is(err, engine.ErrStandingDamaged) {
		return err
	}
	c := wal.RepairConfig{Dir: logDir(dir), DryRun: dryRun}
	for _, f := range from {
		c.From = append(c.From, logDir(f))
	}
	report, err := wal.Repair(c)
	for _, p := range report.Places {
		what := fmt.Sprintf("%d groups from LSN %d on, %d records found elsewhere", p.Groups, p.LSN, p.Records)
		if p.LSN == 0 {
			what = "the segment's header"
		}
		fmt.Fprintf(t.Out, "%s: offset %d, %d bytes: %s\n", p.File, p.Offset, p.Bytes, what)
	}
	if errors.As(err, new(*wal.UnrepairableError)) {
		return explainDamage(err, dir)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "%s: log of node %d, ends: %s\n", report.Dir, report.Identity.Node, report.Verdict)
	if report.Verdict.Unfinished {
		t.advise(looksUnfinished, remedy.Case{Cause: remedy.Unfinished})
	} else if report.Verdict.Torn {
		t.advise("none of the given logs can restore the torn tail", caseIn(dir, remedy.UnrepairedTail))
	}
	switch {
	case len(report.Places) == 0 && len(report.Files) == 0:
		fmt.Fprintln(t.Out, "nothing to repair")
	case dryRun:
		fmt.Fprintln(t.Out, "the repair matches the log's own checksums; nothing was written (--dry-run)")
	default:
		for _, f := range report.Files {
			fmt.Fprintf(t.Out, "%s was replaced; the old file is kept as %s*.lost\n", f, filepath.Base(f))
		}
	}
	return nil
}
