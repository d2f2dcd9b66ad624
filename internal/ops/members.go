package ops

import (
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/members"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// membersConfig holds the flags of the members command.
type membersConfig struct {
	cli.Target
	nodes   admin.Nodes // derived from Target
	group   uint32
	timeout time.Duration
	format  string

	replica, ensure bool
	peerDomain      string

	// change is the argument of members.Cluster.Change, or empty for a listing.
	change string
}

var memberOperations = []string{"list", "add", "promote", "remove", "move"}

func newMembers(a *app) *cobra.Command {
	c := &membersConfig{format: "text", timeout: time.Minute}
	cmd := &cobra.Command{
		Use:   "members [list | add N=HOST:PORT | promote N | remove N | move N=HOST:PORT]",
		Short: "Show or change the members of a running cluster",
		Long: `members lists the members of a cluster and shows which of them answer. It can also add, remove or move a
node while the cluster is running. A change is done once it is in effect and a quorum of the new members has
everything that was chosen before it.

  add      A node that is started with 'paxbench serve --join-via' adds itself, and does not need this command.
           Otherwise start it with 'paxbench serve --join', an empty data directory, and an ID that was
           never used before. Then add it with the address at which members and clients reach it. It copies the log,
           and votes once it has caught up and every running voter reaches it. It is refused if its settings, such as
           --groups, differ from the cluster's. With --replica it becomes a read replica, which follows the log and
           serves reads from its own state, but never votes or leads. Losing a read replica does not affect the others.
  promote  Turn a read replica into a voting member.
  remove   Remove a node, even the leader, and then stop its process. To replace a dead node, add the new one first.
           Removing a node that is still joining cancels it, and uses up its ID.
  move     First start the node at its new address, with its own entry in --peers updated. The leader contacts it
           there, and changes nothing if it does not answer. Afterwards all members use the new address, regardless of
           their --peers.

--targets may name any node, because the command finds the leader. It waits through elections and earlier changes until
--timeout, and reports a new node's progress meanwhile. If a change fails, the message says whether it is certainly not
done or may be done; in the second case, run the same command again, or check with 'paxbench members list'. A change
that is already in effect fails, unless you give --ensure. Membership changes require --mode multi with --learn one.

In a cluster with several groups (serve --groups), each group has its own membership, and a change applies to all of
them. If it is interrupted, run the same command again to continue. Use --group to list or change a single group.

Exit codes: 0 done, 1 not done or outcome unknown, 2 usage error, 130 interrupted.`,
		Example: `  paxbench members --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7
  paxbench members add 4=127.0.0.1:7004 --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7
  paxbench members add 5=127.0.0.1:7005 --replica --targets 127.0.0.1:7001 --cluster-id 7
  paxbench members remove 3 --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7
  paxbench members move 4=127.0.0.1:7014 --targets 127.0.0.1:7001 --cluster-id 7`,
		ValidArgs: memberOperations,
		Args: func(_ *cobra.Command, args []string) error {
			// The environment is read later. Every pod sets the domain there, which is no reason for a warning.
			if c.peerDomain != "" && (len(args) == 0 || args[0] != "add" && args[0] != "move") {
				a.Ignore("peer-domain", "it only applies to add and move")
			}
			_, err := parseMembersArgs(args, "")
			return err
		},
	}
	fs := cmd.Flags()
	cli.Common(cmd, "targets cluster-id tls replica ensure timeout format")
	cli.Add(fs, c.Settings(), setting.In("Change", setting.Table{
		{Name: "group", Value: &c.group, Usage: "list or change only this group; 0 for all groups"},
		{Name: "replica", Value: &c.replica, Usage: "with add: make the node a read replica, which does not vote"},
		{Name: "ensure", Value: &c.ensure, Usage: "succeed if the change is already in effect, so that a script can repeat it"},
		{Name: "peer-domain", Value: &c.peerDomain, Usage: "with add or move: complete the host as 'serve --peer-domain' does"},
		{Name: "timeout", Value: &c.timeout,
			Usage: "time limit for finding the leader and making the change; applies to each group"},
	}), setting.Table{cli.Format(&c.format, "")})
	a.ConfigFlags(cmd, func() (err error) {
		switch c.change, err = parseMembersArgs(fs.Args(), c.peerDomain); {
		case err != nil:
			return err
		case c.timeout <= 0:
			return cli.Usagef("--timeout %s: it must be above 0s", c.timeout)
		case c.replica && !strings.HasPrefix(c.change, "add "):
			return cli.Usagef("--replica only applies to members add: a voting member cannot become a read replica; " +
				"remove it and add a new node")
		case c.replica:
			c.change += members.ReplicaSuffix
		}
		if c.nodes, err = c.Nodes("members"); err != nil {
			return err
		}
		return a.members(c)
	})
	return cmd
}

// parseMembersArgs returns the requested change in the form of membersConfig.change. It returns "" for a listing.
func parseMembersArgs(args []string, domain string) (string, error) {
	if len(args) == 0 || len(args) == 1 && args[0] == "list" {
		return "", nil
	}
	switch {
	case args[0] == "list":
		return "", cli.Usagef("members list takes no further argument, got %q", args[1])
	case (args[0] == "add" || args[0] == "move") && len(args) == 2:
		peers, err := admin.ParsePeers(args[1])
		if err != nil {
			return "", cli.Usagef("members %s: %v", args[0], err)
		}
		if len(peers) != 1 {
			return "", cli.Usagef("members %s %s: one node at a time", args[0], args[1])
		}
		if err := admin.AddDomain(peers, domain); err != nil {
			return "", cli.Usagef("--peer-domain: %v", err)
		}
		return args[0] + " " + admin.FormatPeers(peers), nil
	case (args[0] == "remove" || args[0] == "promote") && len(args) == 2:
		n, err := strconv.ParseUint(args[1], 10, 32)
		if err != nil || n == 0 {
			return "", cli.Usagef("members %s %s: node IDs are whole numbers from 1", args[0], args[1])
		}
		return args[0] + " " + strconv.FormatUint(n, 10), nil
	case args[0] == "add" || args[0] == "move":
		return "", cli.Usagef("members %s needs one node, N=HOST:PORT", args[0])
	case args[0] == "remove", args[0] == "promote":
		return "", cli.Usagef("members %s needs one node ID", args[0])
	}
	return "", cli.Usagef("members: unknown operation %q%s; choose from list, add, promote, remove and move", args[0],
		cli.DidYouMean(args[0], memberOperations))
}

func (c *membersConfig) cluster() *members.Cluster {
	return &members.Cluster{Surveyor: admin.Surveyor{Nodes: c.nodes}, Group: wire.GroupID(c.group), Timeout: c.timeout,
		Ensure: c.ensure}
}

func (a *app) members(c *membersConfig) error {
	a.Begin()
	signals, release := cli.Interruptible()
	defer release()
	cluster := c.cluster()
	var answer *members.Answer
	var err error
	if c.change == "" {
		answer, err = cluster.List(signals)
	} else {
		answer, err = cluster.Change(signals, c.change, a.Warnf)
	}
	if c.format == "json" {
		if err := render.WriteJSON(a.Out, answer); err != nil {
			return err
		}
	} else if err == nil {
		if err := answer.Text(a.Stdout()); err != nil {
			return err
		}
	}
	return cli.Interrupted(signals, err)
}
