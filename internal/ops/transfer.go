package ops

import (
	"fmt"
	"time"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

func newTransfer(a *app) *cobra.Command {
	c := &membersConfig{timeout: 10 * time.Second}
	to := uint32(0)
	cmd := &cobra.Command{
		Use:   "transfer --to N",
		Short: "Transfer leadership to another node",
		Long: `transfer asks the leader to transfer leadership to the given node, for example before maintenance on the
leader's machine. No command is lost, but none is accepted for some tens of milliseconds. You do not need a transfer
before stopping a node with SIGTERM, because it then transfers its leadership by itself.`,
		Example: `  paxbench transfer --to 2 --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7`,
		Args:    cli.NoArgs,
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "to", Value: &to, Usage: "ID of the node that should become the leader"},
	}, c.Settings(), setting.Table{
		{Name: "group", Value: &c.group, Default: 1, Usage: "group whose leadership to transfer"},
		{Name: "timeout", Value: &c.timeout, Usage: "how long to keep trying"},
	})
	a.ConfigFlags(cmd, func() (err error) {
		if to == 0 {
			return cli.Usagef("transfer needs --to: the ID of the new leader")
		}
		if c.nodes, err = c.Nodes("transfer"); err != nil {
			return err
		}
		a.Begin()
		signals, release := cli.Interruptible()
		defer release()
		result, err := c.cluster().Transfer(signals, wire.NodeID(to))
		if err != nil {
			return cli.Interrupted(signals, fmt.Errorf("transfer: %w", err))
		}
		fmt.Fprintln(a.Stdout(), result)
		return nil
	})
	return cmd
}
