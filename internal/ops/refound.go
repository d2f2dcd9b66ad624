package ops

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/members"
	"github.com/paxbench/paxbench/internal/ops/serve"
	"github.com/paxbench/paxbench/internal/ops/waltool"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
)

// refoundConfig holds the flags of the refound command.
type refoundConfig struct {
	engine.RefoundConfig
	peers  map[wire.NodeID]string
	copied bool
	yes    bool
}

const epochMarginHelp = "start the leaders' epochs at least this many elections above those in the data, even if the clock is behind"

func newRefound(a *app) *cobra.Command {
	c := &refoundConfig{}
	cmd := &cobra.Command{
		Use:   "refound --from DIR [--from DIR]... --to NEWDIR",
		Short: "Recover a new cluster from another cluster's data directories",
		Long: `refound creates the data directory of a new single-node cluster from the data directories of another
cluster. The new cluster contains every value that those directories have learned or voted for. It is a separate
cluster: it rejects the old cluster's nodes, and the old cluster's clients get an error. Add more nodes with 'paxbench
members add'.

  with --copy     For staging. The old cluster may keep running and is not contacted, so the new one needs a
                  --cluster-id of its own.
  without --copy  For when a majority of the members is permanently lost. Give the directories of all surviving
                  members. refound refuses if a majority still answers; in that case use 'serve --rejoin' or 'members
                  add'.

The nodes that own the directories must be stopped. refound only reads their data, and leaves out a damaged store if
the other directories have the state. It prints what may be missing, and asks for confirmation before it writes the new
directory. If it is interrupted, run it again.`,
		Example: `  paxbench refound --copy --cluster-id 8 --from backup/node1 --to staging/1
  paxbench refound --from data/2 --to data/new \
    --peers 1=10.0.0.1:7001,2=10.0.0.2:7001,3=10.0.0.3:7001
  paxbench serve --node 2 --cluster-id 7 --peers 2=10.0.0.2:7001 --data-dir data/new \
    --tls certs/node-2`,
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.refound(cmd.Context(), c) },
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "from", Value: setting.Repeated(&c.From, cli.ExpandHome, nil), Kind: setting.Dir,
			Usage: "data directory of a stopped node, or a copy (repeatable)"},
		{Name: "to", Value: &c.Dir, Kind: setting.Dir,
			Usage: "data directory for the new node; must be empty or not exist"},
		{Name: "node", Value: (*uint32)(&c.Node), Usage: "ID of the new node (default: the ID in the first directory)"},
		{Name: "cluster-id", Value: setting.Parsed((*uint64)(&c.Cluster), cli.ParseClusterID), Kind: "id",
			Usage: "ID of the new cluster (default: the old cluster's ID, which --copy refuses)"},
		{Name: "peers", Value: setting.Parsed(&c.peers, admin.ParsePeers), Kind: "peers", List: true,
			Usage: "addresses of old members that the directories lack; same format as serve --peers"},
		{Name: "copy", Value: &c.copied,
			Usage: "the directories are copies; the old cluster may keep running and is not contacted"},
		{Name: "epoch-margin", Value: &c.EpochMargin, Usage: epochMarginHelp},
		{Name: "yes", Value: &c.yes, Usage: "do not ask for confirmation"},
	})
	return cmd
}

func (a *app) refound(ctx context.Context, c *refoundConfig) error {
	switch {
	case len(c.From) == 0:
		return cli.Usagef("refound needs --from: the data directory of a stopped node; repeat it for each surviving " +
			"node")
	case c.Dir == "":
		return cli.Usagef("refound needs --to: a new data directory")
	}
	a.Begin()
	if err := offline.CheckEmpty(c.Dir); err != nil {
		return fmt.Errorf("--to: %w", err)
	}
	c.NewStore = func(wire.GroupID) engine.DiskStateMachine { return diskkv.NewReadOnly() }
	p, err := engine.PlanRefounding(c.RefoundConfig)
	if err != nil {
		return waltool.Explain(err)
	}
	defer p.Close()
	if c.copied && p.Cluster == p.OldCluster() {
		return cli.Usagef("--copy needs a --cluster-id other than %d, or nodes and clients could take one cluster for the "+
			"other: use --copy --cluster-id NEW. The ID can stay only without --copy, if the directories list the members "+
			"and a majority of them is gone for good", p.OldCluster())
	}
	if !c.copied {
		if err := members.CheckMajorityLost(ctx, p, c.peers); errors.As(err, new(members.UncheckedError)) {
			return cli.Exit(cli.ExitUsage, err)
		} else if err != nil {
			return err
		}
	}
	c.print(a.Stdout(), p)
	if !c.yes {
		if err := confirm(a.In, a.Out); err != nil {
			return err
		}
	}
	if err := p.Write(); err != nil {
		return err
	}
	if err := serve.Carry(c.From, c.Dir); err != nil { // the new directory is complete without them
		fmt.Fprintf(a.Err, "warning: the new node needs all its settings as flags: %v\n", err)
	}
	a.printNextSteps(p, c.Dir)
	return nil
}

// printNextSteps prints how to start the newly created single-node cluster.
func (a *app) printNextSteps(p *engine.Refounding, dir string) {
	fmt.Fprintln(a.Stdout(), "done. Start the new cluster, and then add members ('paxbench members --help'):")
	a.printServe(p, dir, fmt.Sprintf("%d=HOST:PORT", p.Node), "")
}

// printServe prints the command that starts a newly created node. more holds further flags, each after a space.
func (a *app) printServe(p *engine.Refounding, dir, peers, more string) {
	if p.Mode != "multi" {
		more += " --mode " + p.Mode
	}
	if p.StateMachineName == "null" {
		more += " --sm null"
	}
	if p.OnDisk {
		more += " --store disk"
	}
	if p.Fixed > 1 {
		more += fmt.Sprintf(" --groups %d", p.Fixed)
	}
	fmt.Fprintf(a.Stdout(), "  paxbench serve --node %d --cluster-id %d --peers %s --data-dir %s%s\n",
		p.Node, p.Cluster, peers, cli.Quoted([]string{dir}), more)
	fmt.Fprintf(a.Stdout(), "On an address other than loopback, the node needs --tls with a certificate for node %d, or "+
		"--insecure.\n", p.Node)
}

// print lists what the new cluster will contain and what may be missing from it.
func (c *refoundConfig) print(w io.Writer, p *engine.Refounding) {
	var ids []wire.NodeID
	for _, m := range p.Members.Members {
		ids = append(ids, m.Node)
	}
	fmt.Fprintf(w, "read the directories of nodes %v; the members of cluster %d were %v\n", p.From, p.OldCluster(), ids)
	for _, g := range p.Groups {
		fmt.Fprintf(w, "group %d: slots up to %d are kept; slots up to %d are known to be chosen, and the rest only "+
			"have votes\n", g.Group, g.Last, g.Chosen)
		if n := len(g.Holes); n > 0 {
			fmt.Fprintf(w, "group %d: %d of these slots, starting at %d, have no vote in any directory and stay "+
				"empty\n", g.Group, n, g.Holes[0])
		}
	}
	for _, why := range p.Damaged {
		fmt.Fprintf(w, "a damaged store is left out, because the other data replaces it: %v\n", why)
	}
	if p.Missing != "" {
		fmt.Fprintf(w, "MAY BE MISSING: %s\n", p.Missing)
	} else {
		fmt.Fprintln(w, "nothing that was acknowledged is missing, provided that these directories are current; an "+
			"older copy lacks the later writes")
	}
	fmt.Fprintf(w, "the new cluster has one member, node %d, in %s\n", p.Node, c.Dir)
}

// confirm prompts the user, and returns an error unless the answer is "yes".
func confirm(in io.Reader, out io.Writer) error {
	if f, ok := in.(*os.File); ok {
		if st, err := f.Stat(); err == nil && st.Mode()&os.ModeCharDevice == 0 {
			return cli.Usagef("nothing was written: standard input is not a terminal, so refound cannot prompt; " +
				"confirm with --yes")
		}
	}
	fmt.Fprint(out, "Type yes to continue: ")
	line, err := bufio.NewReader(in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if strings.TrimSpace(line) != "yes" {
		return errors.New("nothing was written: the answer was not yes")
	}
	return nil
}
