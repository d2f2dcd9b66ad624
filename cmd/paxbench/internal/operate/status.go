package operate

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/internal/health"
	"github.com/paxbench/paxbench/internal/plaintext"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// statusConfig holds the flags of the status command.
type statusConfig struct {
	targets   []string
	clusterID uint64
	watch     time.Duration
	format    string
	tls       string

	nodes admin.Nodes
	seen  *inspection // the health reports of the current poll
}

// The overall states of a cluster.
const (
	stateOK        = "ok"
	stateAttention = "attention"
	stateNoWrites  = "no_writes"
)

// stateCodes maps each state to the exit code of the status command.
var stateCodes = map[string]int{stateOK: cli.ExitOK, stateAttention: cli.ExitAttention, stateNoWrites: cli.ExitNoWrites}

// StatusAnswer is the JSON output of the status command. Fields may be added, but never renamed or removed.
type StatusAnswer struct {
	SchemaVersion int            `json:"schema_version"`
	Time          time.Time      `json:"time"`
	Cluster       wire.ClusterID `json:"cluster"`
	State         string         `json:"state"` // "ok", "attention" or "no_writes"
	// 0 if there is no leader; in basic mode, one of the proposers
	Leader       wire.NodeID    `json:"leader"`
	Epoch        wire.Ballot    `json:"epoch"`                   // the leader's ballot
	Members      []StatusMember `json:"members"`                 // sorted by node ID
	ReadReplicas []StatusMember `json:"read_replicas,omitempty"` // nodes that do not vote
	Attention    []finding      `json:"attention,omitempty"`     // most severe first
	Notes        []string       `json:"notes,omitempty"`         // information that requires no action
	// Groups is nil if the cluster has a single group. Otherwise Leader and Epoch describe group 1.
	Groups *statusGroups `json:"groups,omitempty"`

	// MayStopOne reports whether the cluster keeps accepting writes if any one node is stopped now. It is false for a
	// cluster of one or two members, even if State is "ok".
	MayStopOne bool     `json:"may_stop_one"`
	Unchecked  []string `json:"unchecked,omitempty"` // what could not be checked, and why

	tls       string // the --tls value to use in suggested commands
	seen      *inspection
	uuid      string // the cluster UUID that most members have
	unsettled bool   // a problem may be transient, so it is worth asking the nodes again
}

// StatusMember is the observed state of one member.
type StatusMember struct {
	Node    wire.NodeID `json:"node"`
	Addr    string      `json:"addr"`
	Answers bool        `json:"answers"`
	Error   string      `json:"error,omitempty"` // why the node did not answer
	// Lag is the number of chosen slots that the node has not applied. With several groups it is the maximum over all
	// groups.
	Lag    wire.Slot      `json:"lag"`
	Leads  int            `json:"leads,omitempty"`  // number of groups that the node leads, if there are several
	Status *engine.Status `json:"status,omitempty"` // as reported by the node; older builds omit some fields
	Links  []health.Link  `json:"links,omitempty"`  // the node's connections with its peers; older builds omit them
	Store  health.Store   `json:"store,omitzero"`   // the size of the node's state; older builds omit it

	refuses   bool // the node is running but rejected our connection
	foreign   bool // the node's cluster UUID differs from the one that most members have
	auxiliary bool
	groups    *engine.GroupsStatus
	report    *health.Report // nil if reportErr is set, or if the node does not answer or runs an older build
	reportErr error
}

// statusGroups summarizes the groups of a multi-group cluster.
type statusGroups struct {
	Count      int            `json:"count"`
	Leaderless []wire.GroupID `json:"leaderless"` // groups without a leader, whose keys cannot be written
	// Unfinished lists the groups that have a different membership than most groups, because a membership change was
	// interrupted.
	Unfinished []wire.GroupID `json:"unfinished"`
	Fewer      []wire.NodeID  `json:"fewer,omitempty"` // nodes that were bootstrapped with fewer groups than the others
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
check, for example on nodes that run an older build.

LAG is the number of chosen slots that a node has not applied. SNAPSHOT is the slot and size of the newest snapshot,
and LOG is the size of the log files. With several groups, LAG is the maximum over all groups, LEADS is the number of
groups that the node leads, and the other columns describe group 1. The second table shows each node's state, summed
over its groups. SNAPSHOT NEEDS is the free disk space that a backup or a lagging peer needs on that node.

Exit codes: 0 nothing needs attention, 7 the cluster works but something needs attention, 8 the cluster or some of its
groups accept no writes, 1 no node answers, 2 usage error, 130 interrupted.`,
		Example: `  paxbench status --targets 127.0.0.1:7001 --cluster-id 7
  paxbench status --targets 127.0.0.1:7001 --cluster-id 7 --watch
  paxbench status --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7 --format json`,
		Args: cli.NoArgs,
	}
	fs := cmd.Flags()
	cli.Add(fs, cli.ClusterSettings(&c.targets, &c.clusterID, &c.tls), setting.Table{
		{Name: "watch", Value: &c.watch,
			Usage: "refresh at this interval until interrupted; --watch alone means 2s, and 0s means once"},
		cli.Format(&c.format, "; with --watch, json prints one object per refresh"),
	})
	fs.Lookup("watch").NoOptDefVal = "2s"
	a.ConfigFlags(cmd, func() (err error) {
		if c.watch < 0 {
			return cli.Usagef("--watch %s: it must be above 0s", c.watch)
		}
		if c.nodes, err = cli.TargetNodes("status", c.targets, c.clusterID, c.tls); err != nil {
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
		answer, err := c.poll(ctx)
		if ctx.Err() != nil {
			return cli.Exit(cli.ExitInterrupted, nil)
		}
		if c.watch == 0 && err != nil {
			return err
		}
		if err := c.show(a.Out, answer, err); err != nil {
			return err
		}
		if c.watch == 0 {
			if code := stateCodes[answer.State]; code != cli.ExitOK {
				return cli.Exit(code, nil)
			}
			return nil
		}
		select {
		case <-time.After(c.watch):
		case <-ctx.Done():
			return cli.Exit(cli.ExitInterrupted, nil)
		}
	}
}

// show prints the cluster's status. With --watch, failed may be set instead of answer, and show prints that error.
func (c *statusConfig) show(w io.Writer, answer *StatusAnswer, failed error) error {
	if c.format == "json" {
		if failed != nil {
			return cli.JSONEncoder(w).Encode(map[string]any{"schema_version": 1, "time": time.Now(), "cluster": c.clusterID,
				"error": failed.Error()})
		}
		e := cli.JSONEncoder(w)
		if c.watch == 0 {
			e.SetIndent("", " ")
		}
		return e.Encode(answer)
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
		text += answer.text()
	}
	if c.watch != 0 && !cli.IsTerminal(w) {
		text += "\n"
	}
	_, err := io.WriteString(w, clearScreen+plaintext.Lines(text))
	return err
}

// recheckDelay is longer than a leader needs to notice that it has lost its majority, or a follower to notice that it
// has lost its leader.
const recheckDelay = time.Second

// poll queries every member. If the leader or a majority is unreachable, or a group has no leader, it waits and queries
// again, because the remaining nodes may not have noticed a failure yet.
func (c *statusConfig) poll(ctx context.Context) (*StatusAnswer, error) {
	found, err := c.nodes.Find(ctx)
	if err == nil {
		if leader, answers := found.Leader(); leader != 0 && (!answers || !majority(found)) ||
			len(leaderless(found.Members)) > 0 {
			select {
			case <-time.After(recheckDelay):
			case <-ctx.Done():
			}
			found, err = c.nodes.Find(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	return c.inspect(ctx, found), nil
}

// majority reports whether more than half of the members answer.
func majority(found *admin.Found) bool {
	answer := 0
	for _, m := range found.Members {
		if m.Err == nil {
			answer++
		}
	}
	return 2*answer > len(found.Members)
}

// adminTLS returns the --tls value for a suggested membership command. It returns a placeholder if the user's own
// certificate lacks the admin role.
func (c *statusConfig) adminTLS() string {
	if c.nodes.TLS != nil {
		if who, err := certs.Own(c.nodes.TLS); err != nil || who.Role != certs.Admin {
			return "ADMIN-CERTIFICATE"
		}
	}
	return c.tls
}

// diagnose derives the cluster's state from its members' answers.
func diagnose(c *statusConfig, found *admin.Found) *StatusAnswer {
	s := &StatusAnswer{SchemaVersion: 1, Time: time.Now(), Cluster: wire.ClusterID(c.clusterID), Notes: found.Notes,
		tls: c.adminTLS()}
	leader, reached := found.Leader()
	s.Leader = leader
	chosen := wire.Slot(0)
	for i := range found.Members {
		m := &found.Members[i]
		if m.Err != nil {
			continue
		}
		if m.Status.Leader == leader {
			s.Epoch = max(s.Epoch, m.Status.Ballot)
		}
		if m.Node == leader {
			chosen = m.Status.Chosen
		}
	}
	if leader == 0 {
		s.Epoch = 0
	}
	for i, all := 0, found.All(); i < len(all); i++ {
		m := &all[i]
		member := StatusMember{Node: m.Node, Addr: m.Addr, Answers: m.Err == nil, auxiliary: m.Auxiliary}
		if m.Err != nil {
			var denied *transport.DeniedError
			member.Error, member.refuses = m.Why(), errors.As(m.Err, &denied) || errors.Is(m.Err, transport.ErrNoTLS)
		} else {
			member.Status, member.Lag = &m.Status, lag(&m.Status, leader, chosen)
		}
		if g := m.Groups; g != nil {
			member.groups, member.Lag, member.Leads = g, max(member.Lag, g.Lag), leads(g)
		}
		if i < len(found.Members) {
			s.Members = append(s.Members, member)
		} else {
			s.ReadReplicas = append(s.ReadReplicas, member)
		}
	}
	s.Groups = summarizeGroups(found.Members)
	if c.seen != nil {
		c.seen.attach(s, found)
	}
	s.Unchecked = s.uncheckedNodes()
	s.Attention = s.findings(reached)
	s.Notes = slices.Concat(s.Notes, s.slowDisks(), s.compactionNotes(), s.builds(), aloneWarnings(found))
	s.State = stateOK
	switch {
	case leader == 0 || s.refuses() || s.Groups != nil && len(s.Groups.Leaderless) > 0:
		s.State = stateNoWrites
	case len(s.Attention) > 0:
		s.State = stateAttention
	}
	s.MayStopOne = s.State == stateOK && len(s.Members) > smallCluster
	return s
}

// lag returns the number of chosen slots that a member has not applied. The nodes are queried at different moments
// while the log grows, so lag prefers the highest chosen slot that the member itself knows of. It uses the leader's
// figure, chosen, if the member does not follow the leader or is too old to report its own.
func lag(s *engine.Status, leader wire.NodeID, chosen wire.Slot) wire.Slot {
	known := s.Heard
	if known == 0 || leader != 0 && s.Leader != leader {
		known = max(known, chosen)
	}
	if s.Auxiliary || known < s.Applied {
		return 0
	}
	return known - s.Applied
}
