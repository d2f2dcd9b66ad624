package operate

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

func newWALRepair(a *app) *cobra.Command {
	var from []string
	dryRun := false
	cmd := &cobra.Command{
		Use:   "repair DIR --from DIR [--from DIR]...",
		Short: "Repair a corrupt log with records from other nodes' logs",
		Long: `repair fixes the corrupt log of a stopped node, using records from other nodes' data directories or from
copies of them. Those directories may be in use, and may be corrupt in other places.

repair only writes data that matches the checksums in the corrupt log. The result is identical to the original log, so
the node starts and votes as before. If some part cannot be verified, repair changes nothing, prints the file and
offset, and suggests other remedies.

The replaced files are kept with the suffix .lost. Snapshots are not repaired. If root runs repair, the new files belong
to the owner of the log's directory, so the node can still read them.`,
		Args: needDirs,
		RunE: func(cmd *cobra.Command, dirs []string) error {
			a.Begin()
			if len(dirs) > 1 {
				return cli.Usagef("%s repairs one log at a time; give the other nodes' directories with --from",
					cmd.CommandPath())
			}
			if err := needDirs(cmd, append(dirs, from...)); err != nil {
				return err
			}
			return explainDir(a.repair(dirs[0], from, dryRun))
		},
	}
	cli.Add(cmd.Flags(), setting.Table{
		{Name: "from", Value: setting.Repeated(&from, cli.ExpandHome, nil), Kind: setting.Dir,
			Usage: "another node's data directory, or a copy (repeatable)"},
		{Name: "dry-run", Value: &dryRun, Usage: "show what would be repaired, without writing anything"},
	})
	return cmd
}

func (a *app) repair(dir string, from []string, dryRun bool) error {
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
		fmt.Fprintf(a.Stdout(), "%s: offset %d, %d bytes: %s\n", p.File, p.Offset, p.Bytes, what)
	}
	var stays *wal.UnrepairableError
	if errors.As(err, &stays) {
		return fmt.Errorf("%w\n  %s", err, lostDataRemedy(situationIn(dir)))
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout(), "%s: log of node %d, ends: %s\n", report.Dir, report.Identity.Node, report.Verdict)
	if report.Verdict.Torn {
		fmt.Fprintln(a.Stdout(), "none of the given logs can restore the torn tail: "+unrepairedTailRemedy(situationIn(dir)))
	}
	switch {
	case len(report.Places) == 0 && len(report.Files) == 0:
		fmt.Fprintln(a.Stdout(), "nothing to repair")
	case dryRun:
		fmt.Fprintln(a.Stdout(), "the repair matches the log's own checksums; nothing was written (--dry-run)")
	default:
		for _, f := range report.Files {
			fmt.Fprintf(a.Stdout(), "%s was replaced; the old file is kept as %s.lost\n", f, filepath.Base(f))
		}
	}
	return nil
}
