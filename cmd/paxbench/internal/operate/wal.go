package operate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

func newWAL(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "wal",
		Short: "Inspect, verify or repair a node's data directory",
		Long: `wal examines the log and the snapshots in a node's data directory. inspect and verify are read-only and
work while the node is running. repair fixes the corrupt log of a stopped node.`,
		Args: cli.NoSuchCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newWALInspect(a), newWALVerify(a), newWALRepair(a))
	return cmd
}

func newWALInspect(a *app) *cobra.Command {
	records, format := false, "text"
	cmd := &cobra.Command{
		Use:   "inspect DIR",
		Short: "Print the segments or records of a log",
		Args:  needDirs,
		RunE: func(_ *cobra.Command, dirs []string) error {
			a.Begin()
			for _, dir := range dirs {
				if err := a.inspect(dir, records, format); err != nil {
					return explainDir(err)
				}
			}
			return nil
		},
	}
	cli.Add(cmd.Flags(), setting.Table{
		{Name: "records", Value: &records, Usage: "print every record"},
		cli.Format(&format, "; json prints one object per line"),
	})
	return cmd
}

func newWALVerify(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "verify DIR...",
		Short: "Check logs, snapshots and stores; exit 0 if a node can run on them",
		Long: `verify reads logs and snapshots without changing them. If it finds corruption, it prints the file and
offset and exits with a non-zero code. If the node is stopped, verify also reads all of its store (--store disk).

A torn tail is reported but does not count as corruption. It is the normal result of a crash, and its contents were
never acknowledged, unless the last write was complete and was damaged later.`,
		Args: needDirs,
		RunE: func(_ *cobra.Command, dirs []string) error {
			a.Begin()
			var errs []error
			for _, dir := range dirs {
				errs = append(errs, explainDir(a.verify(dir)))
			}
			return errors.Join(errs...)
		},
	}
}

func needDirs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cli.Usagef("%s needs a node's data directory", cmd.CommandPath())
	}
	for _, dir := range args {
		switch info, err := os.Stat(dir); {
		case err != nil:
			return cli.Usagef("%s: %v", cmd.CommandPath(), err)
		case !info.IsDir():
			return cli.Usagef("%s: %s is not a directory; name a node's --data-dir", cmd.CommandPath(), dir)
		}
	}
	return nil
}

// logDir returns the log directory: dir/wal if that exists, and otherwise dir itself.
func logDir(dir string) string {
	if info, err := os.Stat(filepath.Join(dir, "wal")); err == nil && info.IsDir() {
		return filepath.Join(dir, "wal")
	}
	return dir
}

func (a *app) inspect(dir string, records bool, format string) error {
	var each func(*wal.Entry) error
	if records {
		each = func(e *wal.Entry) error { return a.printRecord(e, format) }
	}
	report, err := wal.Inspect(logDir(dir), each)
	if report.Identity.Node == 0 {
		return err
	}
	if format == "json" {
		if failed := cli.JSONEncoder(a.Out).Encode(report); failed != nil {
			return failed
		}
		return err
	}
	fmt.Fprintf(a.Stdout(), "%s: log of node %d of cluster %d, members %v\n", report.Dir, report.Identity.Node,
		report.Identity.Cluster, report.Identity.Members)
	table := tabwriter.NewWriter(a.Stdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "segment\tused\tof\tLSN\tgroups\trecords\tslots\tkinds")
	for _, s := range report.Segments {
		fmt.Fprintf(table, "%s\t%s\t%s\t%d..%d\t%d\t%d\t%s\t%s\n", filepath.Base(s.File), units.ExactBytes(s.Used),
			units.ExactBytes(s.Size),
			s.First, s.Last, s.Groups, s.Records, slotsText(s.Slots), kindsText(s.Kinds))
	}
	if failed := table.Flush(); failed != nil {
		return failed
	}
	fmt.Fprintf(a.Stdout(), "%d spare segments, %d no longer needed\n", report.Spares, report.GivenUp)
	if err == nil {
		fmt.Fprintf(a.Stdout(), "ends: %s\n", report.Verdict)
	}
	a.printRecovery(dir, report)
	return err
}

// printRecovery explains, for a log that may have lost votes, how the node will behave and what the operator can do.
func (a *app) printRecovery(dir string, report wal.Report) {
	if report.Suspect == "" && !report.Verdict.Torn {
		return
	}
	s := situationIn(dir)
	switch {
	case report.Suspect != "":
		fmt.Fprintf(a.Stdout(), "suspect: %s\n", report.Suspect)
	case !s.CanRejoin():
		fmt.Fprintln(a.Stdout(), "with --fsync always the node will not start: "+tornTailRemedy(s, dir))
		return
	default:
		fmt.Fprintln(a.Stdout(), "suspect: the torn write may have been acknowledged (only --fsync always treats this "+
			"as a lost vote)")
	}
	if s.CanRejoin() {
		fmt.Fprintln(a.Stdout(), "the node will serve chosen values, but will not vote until it has recovered from "+
			recoveryQuorum)
	} else {
		fmt.Fprintln(a.Stdout(), "the node will serve chosen values, but will not vote, because it cannot recover "+
			"from the other nodes: "+lostDataRemedy(s))
	}
}

// situationIn returns the engine.Situation of the node whose data directory or log directory is dir.
func situationIn(dir string) engine.Situation {
	return engine.Examine(engine.Config{Dir: dataDir(dir)})
}

// dataDir returns the node's data directory, given either that directory or the log directory inside it.
func dataDir(dir string) string {
	if logDir(dir) == dir && filepath.Base(filepath.Clean(dir)) == "wal" {
		return filepath.Dir(dir)
	}
	return dir
}

func (a *app) printRecord(e *wal.Entry, format string) error {
	r := &e.Record
	if format == "json" {
		return cli.JSONEncoder(a.Out).Encode(map[string]any{
			"file": e.File, "offset": e.Offset, "lsn": e.LSN, "kind": r.Kind.String(), "group": r.Group,
			"ballot": r.Ballot, "slot": r.Slot, "chosen": r.Chosen, "bytes": r.Frame.Len(),
		})
	}
	_, err := fmt.Fprintf(a.Stdout(), "%s+%d lsn %d %s group %d slot %d ballot %s chosen %d, %d bytes\n",
		filepath.Base(e.File), e.Offset, e.LSN, r.Kind, r.Group, r.Slot, r.Ballot, r.Chosen, r.Frame.Len())
	return err
}

func slotsText(slots map[wire.GroupID]wal.SlotRange) string {
	var parts []string
	for group, s := range slots {
		parts = append(parts, fmt.Sprintf("%d:%d..%d", group, s.Min, s.Max))
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func kindsText(kinds map[wire.Kind]int) string {
	var parts []string
	for kind, n := range kinds {
		parts = append(parts, fmt.Sprintf("%s:%d", kind, n))
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

// verify checks the log, the "standing" file and every snapshot in a node's data directory.
func (a *app) verify(dir string) error {
	report, err := wal.Inspect(logDir(dir), nil)
	if err == nil {
		records := 0
		for _, s := range report.Segments {
			records += s.Records
		}
		_, err = fmt.Fprintf(a.Stdout(), "%s: node %d, %d segments, %d records, ends: %s\n",
			report.Dir, report.Identity.Node, len(report.Segments), records, report.Verdict)
		if err == nil && report.Verdict.Torn {
			_, err = fmt.Fprintln(a.Stdout(), "a torn tail comes from a crash during a write, or from later damage to "+
				"the last write; this log alone"+
				" cannot show which. Nothing was changed")
		}
		a.printRecovery(dir, report)
	}
	var corrupt *wal.CorruptError
	if errors.As(err, &corrupt) {
		err = fmt.Errorf("%w\n  %s", err, corruptLogRemedy(situationIn(dir), dir))
	}
	return errors.Join(err, engine.CheckStanding(dataDir(dir)), checkSnapshots(dataDir(dir), func(f *snapshot.File) {
		fmt.Fprintf(a.Stdout(), "%s: intact, group %d, slots up to %d\n", f.Path, f.Meta.Group, f.Meta.Slot)
	}), a.verifyStores(dataDir(dir)))
}

// verifyStores checks the stores of --store disk in a node's data directory.
func (a *app) verifyStores(dir string) error {
	commits, _ := filepath.Glob(filepath.Join(dir, "snap", "ckpt-*"))
	if files, _ := filepath.Glob(filepath.Join(dir, "state", "*", "*")); len(commits)+len(files) == 0 {
		return nil
	}
	s := situationIn(dir)
	if s.StateMachineName != "kv" {
		a.Warnf("the store in %s is not checked, because it belongs to another program (see engine.CheckStores)", dir)
		return nil
	}
	intact, err := engine.CheckStores(engine.Config{Dir: dir,
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return diskkv.NewReadOnly() }})
	for _, store := range intact {
		fmt.Fprintf(a.Stdout(), "%s: intact\n", store)
	}
	switch {
	case errors.Is(err, wal.ErrInUse):
		a.Warnf("the store in %s is not checked, because its node is running; the node scrubs it", dir)
		return nil
	case errors.Is(err, engine.ErrOutdatedLog):
		return fmt.Errorf("%w\n  %s", err, lostDataRemedy(s))
	case errors.As(err, new(*engine.MissingError)):
		return fmt.Errorf("%w\n  %s", err, storeRemedy(s))
	}
	return err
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
