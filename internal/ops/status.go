package ops

import (
	"io"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/status"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// statusConfig holds the flags of the status command.
type statusConfig struct {
	cli.Target
	watch   time.Duration
	format  string
	mayStop uint32

	nodes admin.Nodes
}

// stateCodes maps each state to the exit code of the status command.
var stateCodes = map[string]int{
	status.StateOK: cli.ExitOK, status.StateAttention: cli.ExitAttention, status.StateNoWrites: cli.ExitNoWrites,
}

func newStatus(a *app) *cobra.Command {
	c := &statusConfig{format: "text"}
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of a running cluster and what needs attention",
		Long: `status shows the leader and, for each member, its role, build, applied slot, lag, snapshot and free disk
space. It then lists every problem that needs attention, with a remedy. Nodes may be down; one reachable address is
enough.

Exit code 0 means that any one node may be stopped now: all nodes are ready and belong to one cluster, every pair is
connected in both directions, their state hashes are equal, and the quorums leave a member to spare. A cluster of one
or two members can never spare one; status says so, and exits with 0 if all else is well. It also says what it could not
check, for example a state without a hash.

With --may-stop, exit code 0 means that this one node may be stopped: it reports nothing that would keep it from starting
again, and every group keeps a quorum of ready, connected nodes. A node that is down or does not vote takes nothing
from a quorum. Other problems do not count. Give --targets the addresses of several nodes, because that node may be down.

LAG is the number of chosen slots that a node has not applied. From one second on, it also shows how long ago the
oldest of them was chosen. SNAPSHOT is the slot and size of the newest snapshot, and LOG is the size of the log files.
With several groups, LAG is the maximum over all groups, LEADS is the number of
groups that the node leads, and the other columns describe group 1. The second table shows each node's state, summed
over its groups. SNAPSHOT NEEDS is the free disk space that the snapshot for a lagging peer needs on that node.

Exit codes: 0 nothing needs attention, 7 the cluster works but something needs attention, 8 the cluster or some of its
groups accept no writes, 1 no node answers, 2 usage error, 130 interrupted.`,
		Example: `  paxbench status --targets 127.0.0.1:7001 --cluster-id 7
  paxbench status --targets 127.0.0.1:7001 --cluster-id 7 --watch
  paxbench status --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7 --format json`,
		Args: cli.NoArgs,
	}
	fs := cmd.Flags()
	cli.Add(fs, c.Settings(), setting.Table{
		{Name: "watch", Value: &c.watch,
			Usage: "refresh at this interval until interrupted; --watch alone means 2s, and 0s means once"},
		{Name: "may-stop", Value: &c.mayStop, Usage: "exit with 0 if the node with this ID may be stopped, even if it is broken"},
		cli.Format(&c.format, "; with --watch, json prints one object per refresh"),
	})
	fs.Lookup("watch").NoOptDefVal = "2s"
	a.ConfigFlags(cmd, func() (err error) {
		if c.watch < 0 {
			return cli.Usagef("--watch %s: it must be above 0s", c.watch)
		}
		if c.watch != 0 && c.mayStop != 0 {
			return cli.Usagef("--may-stop answers with the exit code, so leave out --watch")
		}
		if c.nodes, err = c.Nodes("status"); err != nil {
			return err
		}
		return a.status(c)
	})
	return cmd
}

func (a *app) status(c *statusConfig) error {
	a.Begin()
	ctx, release := cli.Interruptible()
	defer release()
	for {
		answer, err := status.Cluster(ctx, c.nodes, cli.Quoted([]string{c.TLS}))
		if ctx.Err() != nil {
			return cli.Exit(cli.ExitInterrupted, nil)
		}
		if c.watch == 0 && err != nil {
			return err
		}
		if err := c.show(a.Out, answer, err); err != nil {
			return err
		}
		if c.mayStop != 0 {
			if err := answer.CheckStop(wire.NodeID(c.mayStop)); err != nil {
				return cli.Exit(max(stateCodes[answer.State], cli.ExitAttention), err)
			}
			return nil
		}
		if c.watch == 0 {
			if code := stateCodes[answer.State]; code != cli.ExitOK {
				return cli.Exit(code, nil)
			}
			return nil
		}
		if await.Sleep(ctx, c.watch) != nil {
			return cli.Exit(cli.ExitInterrupted, nil)
		}
	}
}

// show prints the cluster's status. With --watch, failed may be set instead of answer, and show prints that error.
func (c *statusConfig) show(w io.Writer, answer *status.Status, failed error) error {
	if c.format == "json" {
		if failed != nil {
			return cli.JSONEncoder(w).Encode(map[string]any{"schema_version": 1, "time": time.Now(),
				"cluster": c.ClusterID,
				"error":   failed.Error()})
		}
		return cli.WriteWithBallots(w, answer, c.watch == 0)
	}
	text, clearScreen := "", ""
	if c.watch != 0 {
		text = time.Now().Format(time.DateTime) + "\n"
		if cli.IsTerminal(w) {
			clearScreen = "\x1b[H\x1b[2J"
		}
	}
	if failed != nil {
		text += failed.Error() + "\n"
	} else {
		text += answer.Text()
	}
	if c.watch != 0 && !cli.IsTerminal(w) {
		text += "\n"
	}
	_, err := io.WriteString(w, clearScreen+render.EscapeLines(text))
	return err
}
