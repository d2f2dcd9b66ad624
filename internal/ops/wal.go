package ops

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/waltool"
	"github.com/paxbench/paxbench/internal/setting"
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
			tool := a.dirTool()
			if format == "json" {
				tool.JSON = func(v any) error { return cli.WriteWithBallots(a.Out, v, false) }
			}
			for _, dir := range dirs {
				if err := tool.Inspect(dir, records); err != nil {
					return waltool.Explain(err)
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
It fails for the store of another program, which it cannot read.

A torn tail is reported but does not count as corruption. It is the normal result of a crash, and its contents were
never acknowledged, unless the last write was complete and was damaged later.`,
		Args: needDirs,
		RunE: func(_ *cobra.Command, dirs []string) error {
			a.Begin()
			var errs []error
			for _, dir := range dirs {
				errs = append(errs, waltool.Explain(a.dirTool().Verify(dir)))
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
			return waltool.Explain(a.dirTool().Repair(dirs[0], from, dryRun))
		},
	}
	cli.Add(cmd.Flags(), setting.Table{
		{Name: "from", Value: setting.Repeated(&from, cli.ExpandHome, nil), Kind: setting.Dir,
			Usage: "another node's data directory, or a copy (repeatable)"},
		{Name: "dry-run", Value: &dryRun, Usage: "show what would be repaired, without writing anything"},
	})
	return cmd
}

func (a *app) dirTool() waltool.Tool { return waltool.Tool{Out: a.Stdout(), Warnf: a.Warnf} }
