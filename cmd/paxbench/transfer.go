package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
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
		Args:    noArgs,
	}
	fs := cmd.Flags()
	fs.Uint32Var(&to, "to", 0, "ID of the node that should become the leader")
	clusterFlags(fs, &c.targets, &c.clusterID, &c.tls)
	fs.Uint32Var(&c.group, "group", 1, "group whose leadership to transfer")
	fs.DurationVar(&c.timeout, "timeout", c.timeout, "how long to keep trying")
	configFlags(cmd, a, func() (err error) {
		if to == 0 {
			return usagef("transfer needs --to: the ID of the new leader")
		}
		if c.nodes, err = targetNodes("transfer", c.targets, c.clusterID, c.tls); err != nil {
			return err
		}
		a.begin()
		signals, release := interruptible()
		defer release()
		ctx, cancel := context.WithTimeout(signals, c.timeout)
		defer cancel()
		groups, err := c.transfer(ctx, wire.NodeID(to))
		switch {
		case err != nil:
			return interrupted(signals, fmt.Errorf("transfer: %w", err))
		case groups > 1:
			fmt.Fprintf(a.stdout(), "node %d leads group %d; the other groups are unchanged\n", to, max(c.group, 1))
		default:
			fmt.Fprintf(a.stdout(), "node %d leads\n", to)
		}
		return nil
	})
	return cmd
}

// transfer asks the current leader to transfer leadership, and retries until node to leads. Retries are needed because
// another node may win the election, and a newly elected leader cannot transfer immediately. It returns the
// number of groups in the cluster.
func (c *membersConfig) transfer(ctx context.Context, to wire.NodeID) (groups int, _ error) {
	var why error
	for {
		node, w, err := c.leader(ctx)
		if err == nil {
			var body []byte
			var s engine.Status
			if body, err = node.Admin(ctx, "status"); err == nil {
				err = json.Unmarshal(body, &s)
			}
			switch {
			case err != nil:
			case s.Mode != "" && s.Mode != "multi": // every node calls itself the leader
				node.Close()
				return 0, fmt.Errorf("in mode %s every node takes commands, so there is no leadership to transfer", s.Mode)
			case w.Leader == to && w.Node == to:
				return w.Groups, node.Close()
			}
			body, err = node.Admin(ctx, fmt.Sprintf("transfer %d", to))
			node.Close()
			if err == nil && w.Leader == w.Node {
				// trust only the leader's answer; a follower may report a leader that is gone
				return w.Groups, nil
			}
			if errors.Is(err, client.ErrForbidden) {
				return 0, err
			}
			switch {
			case w.Leader != w.Node && !errors.Is(err, client.ErrInvalid):
				err = errors.New("no leader answers, so leadership cannot be transferred; 'paxbench status' shows why")
			case errors.Is(err, context.DeadlineExceeded):
				err = fmt.Errorf("node %d has not become the leader within --timeout %s, but still may; 'paxbench status' "+
					"shows who leads", to, c.timeout)
			default:
				err = refusal(body, err)
			}
		}
		if !retry(ctx, err, &why) {
			return 0, why
		}
	}
}
