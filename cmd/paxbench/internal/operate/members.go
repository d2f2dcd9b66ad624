package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/internal/reconfig"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/tabular"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// membersConfig holds the flags of the members command.
type membersConfig struct {
	targets   []string
	clusterID uint64
	tls       string
	nodes     admin.Nodes // derived from targets, clusterID and tls
	group     uint32
	timeout   time.Duration
	format    string

	replica   bool
	allGroups bool // --group was not given

	// change is the requested operation: "add N=HOST:PORT" (optionally followed by replicaSuffix), "promote N", "remove
	// N" or "move N=HOST:PORT". It is empty for a listing.
	change string
}

// replicaSuffix follows "add N=HOST:PORT" to add the node as a read replica.
const replicaSuffix = " replica"

// Outcomes of a membership change. A rejected change is "not done".
const (
	outcomeNotDone = "not done"
	outcomeUnknown = "unknown"
	outcomeDone    = "done"
)

// MembersAnswer is the JSON output of the members command. Change and Outcome are empty for a listing.
type MembersAnswer struct {
	SchemaVersion int    `json:"schema_version"`
	Change        string `json:"change,omitempty"`
	Outcome       string `json:"outcome,omitempty"` // "done", "not done" or "unknown"
	// Unchanged is set if the change was already in effect, so that this command did nothing.
	Unchanged bool         `json:"unchanged,omitempty"`
	Error     string       `json:"error,omitempty"`
	Group     wire.GroupID `json:"group,omitempty"` // set if --group selected one of several groups
	Node      wire.NodeID  `json:"node"`            // the node that answered, or 0 if none did
	Leader    wire.NodeID  `json:"leader"`          // the leader according to Node, or 0 if it knows none
	// Configurations holds the configuration in effect for the next slot. If a change is chosen but not yet in effect,
	// the new configuration follows.
	Configurations []engine.Membership `json:"configurations"`
	Nodes          []memberState       `json:"nodes,omitempty"` // which nodes are reachable; only set for a listing

	// The following fields are set if the cluster has several groups and --group was not given. The fields above then
	// describe group 1, and Outcome may be "partly done".
	Groups     int            `json:"groups,omitempty"`
	GroupsDone int            `json:"groups_done,omitempty"` // number of groups in which the change is done
	Unfinished []wire.GroupID `json:"unfinished,omitempty"`  // groups with a different membership than most groups
}

// retryInterval is the pause between attempts to reach a leader.
const retryInterval = 50 * time.Millisecond

var memberOperations = []string{"list", "add", "promote", "remove", "move"}

func newMembers(a *app) *cobra.Command {
	c := &membersConfig{format: "text", timeout: time.Minute}
	cmd := &cobra.Command{
		Use:   "members [list | add N=HOST:PORT | promote N | remove N | move N=HOST:PORT]",
		Short: "Show or change the members of a running cluster",
		Long: `members lists the members of a cluster and shows which of them answer. It can also add, remove or move a
node while the cluster is running. A change is done once it is in effect and a quorum of the new members has
everything that was chosen before it.

  add      First start the new node with 'paxbench serve --join --start auto', an empty data directory, and an ID
           higher than any used before. Then add it with the address at which members and clients reach it. It copies
           the log from the others and votes once it has caught up. It is refused if its settings, such as --groups,
           differ from the cluster's. With --replica it becomes a read replica, which follows the log and serves reads
           from its own state, but never votes or leads. Losing a read replica does not affect the others.
  promote  Turn a read replica into a voting member.
  remove   Remove a node, even the leader, and then stop its process. To replace a dead node, add the new one first.
  move     First start the node at its new address, with its own entry in --peers updated. The leader contacts it
           there, and changes nothing if it does not answer. Afterwards all members use the new address, regardless of
           their --peers.

--targets may name any node, because the command finds the leader. It waits through elections and earlier changes until
--timeout, and reports a new node's progress meanwhile. If a change fails, the message says whether it is certainly not
done or may be done; in the second case, run the same command again, or check with 'paxbench members list'. Membership
changes require --mode multi with --learn one.

In a cluster with several groups (serve --groups), each group has its own membership, and a change applies to all of
them. If it is interrupted, run the same command again to continue. Use --group to list or change a single group.

Exit codes: 0 done, 1 not done or outcome unknown, 2 usage error, 130 interrupted.`,
		Example: `  paxbench members --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7
  paxbench members add 4=127.0.0.1:7004 --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7
  paxbench members add 5=127.0.0.1:7005 --replica --targets 127.0.0.1:7001 --cluster-id 7
  paxbench members remove 3 --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7
  paxbench members move 4=127.0.0.1:7014 --targets 127.0.0.1:7001 --cluster-id 7`,
		ValidArgs: memberOperations,
		Args: func(_ *cobra.Command, args []string) (err error) {
			c.change, err = parseMembersArgs(args)
			return err
		},
	}
	fs := cmd.Flags()
	cli.Add(fs, cli.ClusterSettings(&c.targets, &c.clusterID, &c.tls), setting.Table{
		{Name: "group", Value: &c.group, Usage: "list or change only this group; 0 for all groups"},
		{Name: "replica", Value: &c.replica, Usage: "with add: make the node a read replica, which does not vote"},
		{Name: "timeout", Value: &c.timeout,
			Usage: "time limit for finding the leader and making the change; applies to each group"},
		cli.Format(&c.format, ""),
	})
	a.ConfigFlags(cmd, func() (err error) {
		switch {
		case c.timeout <= 0:
			return cli.Usagef("--timeout %s: it must be above 0s", c.timeout)
		case c.replica && !strings.HasPrefix(c.change, "add "):
			return cli.Usagef("--replica only applies to members add: a voting member cannot become a read replica; " +
				"remove it and add a new node")
		case c.replica:
			c.change += replicaSuffix
		}
		if c.nodes, err = cli.TargetNodes("members", c.targets, c.clusterID, c.tls); err != nil {
			return err
		}
		return a.members(c)
	})
	return cmd
}

// parseMembersArgs returns the requested change in the form of membersConfig.change. It returns "" for a listing.
func parseMembersArgs(args []string) (string, error) {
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

func (a *app) members(c *membersConfig) error {
	a.Begin()
	signals, release := cli.Interruptible()
	defer release()
	ctx, cancel := context.WithTimeout(signals, c.timeout)
	defer cancel()
	if c.allGroups = c.group == 0; c.allGroups {
		c.group = 1
	}
	var answer *MembersAnswer
	var err error
	if c.change == "" {
		answer, err = c.list(ctx)
		err = c.explain(answer, err)
	} else {
		answer, err = c.apply(signals, ctx, a.Warnf)
	}
	if err == nil && strings.HasPrefix(c.change, "add ") && answer.mayHaveBeenAlone() {
		if found, err := c.nodes.Find(ctx); err == nil {
			for _, warning := range aloneWarnings(found) {
				a.Warnf("%s", warning)
			}
		}
	}
	if c.format == "json" {
		if err := tabular.JSON(a.Out, answer); err != nil {
			return err
		}
	} else if err == nil {
		if err := answer.text(a.Stdout()); err != nil {
			return err
		}
	}
	return cli.Interrupted(signals, err)
}

// retry pauses after a failed attempt and reports whether there is time for another. It stores err in *why, unless ctx
// cut the attempt short and *why already holds an earlier, more informative error.
func retry(ctx context.Context, err error, why *error) bool {
	if ctx.Err() == nil || *why == nil {
		*why = err
	}
	select {
	case <-time.After(retryInterval):
		return true
	case <-ctx.Done():
		return false
	}
}

// list returns the members according to the leader, or to another node if none leads. With several groups and without
// --group, it lists group 1 and names the groups that differ.
func (c *membersConfig) list(ctx context.Context) (*MembersAnswer, error) {
	answer := &MembersAnswer{SchemaVersion: 1}
	node, w, err := c.leader(ctx)
	if err != nil {
		return answer, err
	}
	defer node.Close()
	answer.Node = w.Node
	if w.Groups > 1 && c.allGroups {
		answer.Groups = w.Groups
		var s engine.GroupsStatus
		if body, err := node.Admin(ctx, "groups"); err == nil && json.Unmarshal(body, &s) == nil {
			answer.Unfinished = unfinished(s.Members)
		}
	} else if w.Groups > 1 {
		answer.Group = wire.GroupID(c.group)
	}
	body, err := node.Admin(ctx, "members")
	if err != nil {
		return answer, reconfig.Reason(body, err)
	}
	if err := json.Unmarshal(body, answer); err != nil {
		return answer, fmt.Errorf("node %d sent the invalid response %.100q: %w", w.Node, body, err)
	}
	if c.change == "" {
		answer.Nodes = c.states(ctx, answer.Configurations)
	}
	return answer, nil
}

// explain adds to err whether the change certainly failed or may have taken effect. It also records the error in
// answer.
func (c *membersConfig) explain(answer *MembersAnswer, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer within --timeout %s", c.timeout)
	}
	answer.Error = err.Error()
	switch answer.Outcome {
	case "":
		return fmt.Errorf("members: %w", err)
	case outcomeUnknown:
		return fmt.Errorf("members %s: the change MAY BE DONE, or may still happen: %w\n  run the same command "+
			"again to go on waiting, or check with 'paxbench members list'", c.change, err)
	}
	return fmt.Errorf("members %s: certainly not done: %w", c.change, err)
}

// text prints each configuration with one line per member.
func (m *MembersAnswer) text(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	switch {
	case m.Unchanged:
		fmt.Fprintf(t, "%s: nothing was changed, because it is already in effect\n", m.Change)
	case m.Change != "" && m.Group != 0:
		fmt.Fprintf(t, "%s: done in group %d only\n", m.Change, m.Group)
	case m.Change != "" && m.Groups > 1:
		fmt.Fprintf(t, "%s: done in all %d groups\n", m.Change, m.Groups)
	case m.Change != "":
		fmt.Fprintf(t, "%s: done\n", m.Change)
	case m.Groups > 1:
		fmt.Fprintf(t, "%d groups; this is group 1\n", m.Groups)
	}
	if len(m.Unfinished) > 0 {
		fmt.Fprintf(t, "%s configured with different members: repeat the interrupted change\n", groupList(m.Unfinished))
	}
	if m.Node != m.Leader {
		fmt.Fprintf(t, "no leader was found; this is node %d's view\n", m.Node)
	}
	for i, c := range m.Configurations {
		state := "in effect"
		if i > 0 {
			state = "chosen, not in effect yet"
		}
		if len(c.Members) == 0 {
			fmt.Fprintln(t, "the node is joining and does not know the members yet")
			continue
		}
		from := "since bootstrap"
		if c.Slot != 0 {
			from = fmt.Sprintf("for slots from %d on, chosen in slot %d", c.From, c.Slot)
		}
		fmt.Fprintf(t, "%d members, %s, %s\n", len(c.Members), state, from)
		for _, id := range slices.Sorted(maps.Keys(c.Members)) {
			line := fmt.Sprintf("  node %d\t%s\t%s", id, c.Members[id], m.role(id))
			fmt.Fprintln(t, strings.TrimRight(line, "\t"))
		}
		for _, id := range slices.Sorted(maps.Keys(c.ReadReplicas)) {
			fmt.Fprintf(t, "  node %d\t%s\t%s\n", id, c.ReadReplicas[id],
				strings.TrimRight("read replica, "+m.role(id), ", "))
		}
	}
	return t.Flush()
}
