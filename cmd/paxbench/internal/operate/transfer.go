package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/reconfig"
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
before stopping a node with SIGTERM, because the others then elect a new leader immediately.`,
		Example: `  paxbench transfer --to 2 --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7`,
		Args:    cli.NoArgs,
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "to", Value: &to, Usage: "ID of the node that should become the leader"},
	}, cli.ClusterSettings(&c.targets, &c.clusterID, &c.tls), setting.Table{
		{Name: "group", Value: &c.group, Default: 1, Usage: "group whose leadership to transfer"},
		{Name: "timeout", Value: &c.timeout, Usage: "how long to keep trying"},
	})
	a.ConfigFlags(cmd, func() (err error) {
		if to == 0 {
			return cli.Usagef("transfer needs --to: the ID of the new leader")
		}
		if c.nodes, err = cli.TargetNodes("transfer", c.targets, c.clusterID, c.tls); err != nil {
			return err
		}
		a.Begin()
		signals, release := cli.Interruptible()
		defer release()
		ctx, cancel := context.WithTimeout(signals, c.timeout)
		defer cancel()
		result, err := c.transfer(ctx, wire.NodeID(to))
		if err != nil {
			return cli.Interrupted(signals, fmt.Errorf("transfer: %w", err))
		}
		fmt.Fprintln(a.Stdout(), result)
		return nil
	})
	return cmd
}

// transfer asks the current leader to transfer leadership to the given node, and retries until that node leads. Retries
// are needed because another node may win the election, and a newly elected leader cannot transfer immediately. It
// returns the line to print.
func (c *membersConfig) transfer(ctx context.Context, to wire.NodeID) (string, error) {
	var why error
	for {
		node, w, err := c.leader(ctx)
		if err == nil {
			leads := fmt.Sprintf("node %d leads", to)
			if w.Groups > 1 {
				leads += fmt.Sprintf(" group %d; the other groups are unchanged", max(c.group, 1))
			}
			if mode := modeOf(ctx, node); mode != "multi" {
				// The other modes have no leader, although every node reports itself as one.
				node.Close()
				return c.withoutLeader(ctx, w, to, mode)
			}
			if w.Leader == to && w.Node == to {
				return leads, node.Close()
			}
			var body []byte
			body, err = node.Admin(ctx, fmt.Sprintf("transfer %d", to))
			node.Close()
			if err == nil && w.Leader == w.Node {
				// trust only the leader's answer; a follower may report a leader that is gone
				return leads, nil
			}
			if errors.Is(err, client.ErrForbidden) {
				return "", err
			}
			switch {
			case w.Leader != w.Node && !errors.Is(err, client.ErrInvalid):
				err = errors.New("no leader answers, so leadership cannot be transferred; 'paxbench status' shows why")
			case errors.Is(err, context.DeadlineExceeded):
				err = fmt.Errorf("node %d has not become the leader within --timeout %s, but still may; 'paxbench status' "+
					"shows who leads", to, c.timeout)
			default:
				err = reconfig.Reason(body, err)
			}
		}
		if !retry(ctx, err, &why) {
			return "", why
		}
	}
}

// modeOf returns the node's mode. It assumes the default if the node does not say.
func modeOf(ctx context.Context, node *client.Node) string {
	var s engine.Status
	if body, err := node.Admin(ctx, "status"); err != nil || json.Unmarshal(body, &s) != nil || s.Mode == "" {
		return "multi"
	}
	return s.Mode
}

// withoutLeader handles the transfer command in a mode that has no leader. It succeeds if the target node answers, so
// that the same restart script works in every mode. w is any member's reply to the handshake.
func (c *membersConfig) withoutLeader(ctx context.Context, w client.Welcome, to wire.NodeID, mode string) (string, error) {
	addr, member := w.Members[to]
	if !member {
		return "", fmt.Errorf("node %d is not a member", to)
	}
	for _, a := range append([]string{addr}, c.targets...) {
		if r := c.identify(ctx, a); r.err == nil && r.node.Close() == nil && r.Node == to {
			return fmt.Sprintf("nothing was changed: in mode %s every node takes commands, including node %d", mode, to), nil
		}
	}
	return "", fmt.Errorf("node %d does not answer at %s", to, addr)
}
