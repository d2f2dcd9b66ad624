package ops

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
)

func newInit(a *app) *cobra.Command {
	c := &membersConfig{timeout: time.Minute}
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster from nodes that are waiting for one",
		Long: `init creates a cluster, once. First start every node in --peers with 'paxbench serve', on an empty directory.
init waits until all of them answer, and returns when the new cluster is ready. Any one node will do for --targets. With
TLS, it needs a client certificate with the role admin.

If the cluster exists, init changes nothing and exits with 0, so it is safe to repeat. It creates no cluster while any member
has data or does not answer.

Do not run it automatically whenever the nodes start. If all of them have lost their directories, it would create an empty
cluster, where you want the directories back or a restored backup.`,
		Example: `  paxbench init --targets 127.0.0.1:7001 --cluster-id 7`,
		Args:    cli.NoArgs,
	}
	cli.Add(cmd.Flags(), c.Settings(), setting.Table{
		{Name: "timeout", Value: &c.timeout, Usage: "how long to wait for the nodes"},
	})
	a.ConfigFlags(cmd, func() error {
		if c.timeout <= 0 {
			return cli.Usagef("--timeout %s: it must be above 0s", c.timeout)
		}
		nodes, err := c.Nodes("init")
		if err != nil {
			return err
		}
		a.Begin()
		signals, release := cli.Interruptible()
		defer release()
		ctx, cancel := context.WithTimeout(signals, c.timeout)
		defer cancel()
		result, err := nodes.Init(ctx)
		switch {
		case err != nil:
			return cli.Interrupted(signals, fmt.Errorf("init: %w", err))
		case result.Created:
			fmt.Fprintf(a.Stdout(), "created cluster %d, with UUID %s\n", nodes.Cluster, result.UUID)
		default:
			fmt.Fprintf(a.Stdout(), "cluster %d exists already, with UUID %s; nothing was changed\n", nodes.Cluster, result.UUID)
		}
		return nil
	})
	return cmd
}
