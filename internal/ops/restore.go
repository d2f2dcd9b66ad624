package ops

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/ops/serve"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// restoreConfig holds the flags of the restore command.
type restoreConfig struct {
	engine.RefoundConfig
	verify bool
}

func newRestore(a *app) *cobra.Command {
	c := &restoreConfig{RefoundConfig: engine.RefoundConfig{Verify: nodeconfig.Verifier}}
	cmd := &cobra.Command{
		Use:   "restore FILE --to NEWDIR",
		Short: "Create a new cluster from a backup",
		Long: `restore creates a data directory for a new cluster from a file written by 'paxbench backup'. The new
cluster gets its own cluster UUID, so the old cluster may keep running: their nodes never form a quorum together, and
clients of the old cluster get an error from the new one.

  with --peers     Run restore on every node, with the same backup and the --node and --peers of that node's 'serve'
                   command. Then start the nodes as usual. They refuse any node that was not restored from this backup.
  without --peers  The new cluster has a single node. Add more with 'paxbench members add'.

restore verifies the checksums, and loads each snapshot into the state machine, before it creates the directory. With
--verify it does only that, in a temporary directory inside $TMPDIR. If restore is interrupted, run it again.`,
		Example: `  paxbench restore monday.backup --to data/1 --node 1 \
    --peers 1=10.0.0.1:7001,2=10.0.0.2:7001,3=10.0.0.3:7001
  paxbench restore monday.backup --to data/new
  paxbench restore monday.backup --verify
  paxbench restore - --to data/new < monday.backup`,
		Args: cli.OneArg("one file that 'paxbench backup' has written"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := c.check(); err != nil {
				return err
			}
			a.Begin()
			return a.restore(c, args[0])
		},
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "to", Value: &c.Dir, Kind: setting.Dir,
			Usage: "data directory for the new node; must be empty or not exist"},
		{Name: "node", Value: (*uint32)(&c.Node),
			Usage: "ID of the new node; required with --peers (default: the node that the backup came from)"},
		{Name: "peers", Value: setting.Parsed(&c.Members, admin.ParsePeers), Kind: "peers", List: true,
			Usage: "members of the new cluster; same format as serve --peers (default: only this node)"},
		{Name: "cluster-id", Value: setting.Parsed((*uint64)(&c.Cluster), cli.ParseClusterID), Kind: "id",
			Usage: "ID of the new cluster (default: the old cluster's ID)"},
		{Name: "quorum", Value: setting.Parsed(&c.Quorums, nodeconfig.ParseQuorums), Kind: "sizes",
			Join: setting.Joined("", ","),
			Usage: "quorum sizes; same format as serve --quorum (default: the sizes in the backup, if the member IDs are " +
				"the same)"},
		{Name: "auxiliary", Value: setting.Parsed(&c.Auxiliary, nodeconfig.ParseAuxiliary), Kind: "ids", List: true,
			Usage: "auxiliary nodes; same format as serve --auxiliary (default: the nodes in the backup, if the member " +
				"IDs are the same)"},
		{Name: "epoch-margin", Value: &c.EpochMargin, Usage: epochMarginHelp},
		{Name: "verify", Value: &c.verify, Usage: "only check that the backup can be restored; needs no --to"},
	})
	return cmd
}

func (c *restoreConfig) check() error {
	switch {
	case c.verify && (c.Dir != "" || len(c.Members) > 0 || c.Node != 0 || c.Cluster != 0 || c.EpochMargin != 0):
		return cli.Usagef("--verify creates no data directory: leave out the other flags")
	case c.Dir == "" && !c.verify:
		return cli.Usagef("restore needs --to: a new data directory")
	case len(c.Members) == 0 && (c.Quorums != "" || c.Auxiliary != ""):
		return cli.Usagef("--quorum and --auxiliary need --peers: the members of the new cluster")
	case len(c.Members) == 0:
	case c.Node == 0:
		return cli.Usagef("restore with --peers needs --node: the ID of the node that will run on this directory")
	case c.Members[c.Node] == "":
		return cli.Usagef("--node %d is not among --peers %s", c.Node, admin.FormatPeers(c.Members))
	}
	return nil
}

func (a *app) restore(c *restoreConfig, name string) error {
	in := a.In
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		defer f.Close()
		in = f
	}
	restore, flags, verb := engine.Restore, "--to "+c.Dir, "restored"
	if c.verify {
		restore, flags, verb = engine.VerifyBackup, "--verify", "intact"
	}
	r, err := restore(c.RefoundConfig, in)
	if err != nil {
		return fmt.Errorf("restore %s %s: %w", name, flags, err)
	}
	untried := nodeconfig.Verifier(r.Groups[0], 0) == nil
	if c.verify && untried {
		verb = "checksums match"
	}
	for _, b := range r.Groups {
		fmt.Fprintf(a.Stdout(), "group %d: %s up to slot %d, including every write acknowledged before %s\n",
			b.Group, verb, b.Slot, r.Time.Format(time.RFC3339))
	}
	if untried {
		a.Warnf("no state machine has tried the snapshots, because the backup does not name a built-in one")
	}
	if c.verify {
		return nil
	}
	old := r.Groups[0]
	if old.OnDisk {
		if err := serve.NoteStoreOnDisk(c.Dir); err != nil {
			a.Warnf("start the node with --store disk, because the directory cannot record that: %v", err)
		}
	}
	p := &engine.Refounding{Cluster: r.Cluster, Node: r.Node, Quorums: r.Quorums, Auxiliary: r.Auxiliary,
		Mode:             old.Mode,
		OnDisk:           old.OnDisk,
		StateMachineName: old.StateMachine}
	if old.GroupsFixed {
		p.Fixed = old.Groups
	}
	c.printNextSteps(a, p)
	if old.StateMachine != "null" && !old.OnDisk {
		fmt.Fprintln(a.Stdout(), "This command loads the whole state into memory. If the old nodes ran v0.7.0 or "+
			"older with a store on disk, add --store disk: their backups do not record it.")
	}
	return nil
}

func (c *restoreConfig) printNextSteps(a *app, p *engine.Refounding) {
	if len(c.Members) == 0 {
		a.printNextSteps(p, c.Dir)
		fmt.Fprintln(a.Stdout(), "This directory is for a single node. To restore several nodes as one cluster, "+
			"run restore with --node and --peers on each.")
		return
	}
	more := ""
	if !netutil.IsLoopback(c.Members[c.Node]) {
		more += fmt.Sprintf(" --tls certs/node-%d", c.Node)
	}
	if p.Quorums.Accept != 0 {
		more += " --quorum " + p.Quorums.String()
	}
	if len(p.Auxiliary) > 0 {
		more += " --auxiliary " + strings.ReplaceAll(strings.Trim(fmt.Sprint(p.Auxiliary), "[]"), " ", ",")
	}
	fmt.Fprintln(a.Stdout(), "done. When every node of --peers is restored from this backup, start them as usual, "+
		"but without --bootstrap:")
	a.printServe(p, c.Dir, admin.FormatPeers(c.Members), more)
}
