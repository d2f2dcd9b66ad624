package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// statusConfig are the flags of status.
type statusConfig struct {
	targets   []string
	clusterID uint64
	watch     time.Duration
	format    string
	tls       string

	nodes cluster.Nodes
}

// What a cluster is in, in a word.
const (
	stateOK        = "ok"
	stateAttention = "attention"
	stateNoWrites  = "no_writes"
)

// stateCodes are the exit codes of status.
var stateCodes = map[string]int{stateOK: exitOK, stateAttention: exitAttention, stateNoWrites: exitNoWrites}

// statusAnswer is the JSON of status. Fields are only ever added.
type statusAnswer struct {
	SchemaVersion int            `json:"schema_version"`
	Time          time.Time      `json:"time"`
	Cluster       wire.ClusterID `json:"cluster"`
	State         string         `json:"state"`                   // "ok", "attention" or "no_writes"
	Leader        wire.NodeID    `json:"leader"`                  // 0: nobody leads; in mode basic one that proposes
	Epoch         wire.Ballot    `json:"epoch"`                   // the ballot at which it leads
	Members       []statusMember `json:"members"`                 // by id
	ReadReplicas  []statusMember `json:"read_replicas,omitempty"` // they have no vote
	Attention     []remark       `json:"attention,omitempty"`     // the worst first
	Notes         []string       `json:"notes,omitempty"`         // worth knowing; nothing has to be done
	Groups        *statusGroups  `json:"groups,omitempty"`        // nil: there is one. Leader and Epoch are the first one's

	tls string // --tls of the commands that are advised
}

// statusMember is a member as it was found.
type statusMember struct {
	Node    wire.NodeID    `json:"node"`
	Addr    string         `json:"addr"`
	Answers bool           `json:"answers"`
	Error   string         `json:"error,omitempty"`  // why it does not
	Lag     wire.Slot      `json:"lag"`              // chosen slots that it has not applied; with several groups, in the worst of them
	Leads   int            `json:"leads,omitempty"`  // groups, if there are several
	Status  *engine.Status `json:"status,omitempty"` // as the node says it; of an older build some of it is missing

	refuses bool // it runs, and takes no connection from here
	groups  *engine.GroupsStatus
}

// statusGroups is what status says of a cluster with several groups.
type statusGroups struct {
	Count      int            `json:"count"`
	Leaderless []wire.GroupID `json:"leaderless"`      // their keys cannot be written
	Unfinished []wire.GroupID `json:"unfinished"`      // they have other members than most groups: a change has not reached all of them
	Fewer      []wire.NodeID  `json:"fewer,omitempty"` // nodes that were founded with fewer groups than others
}

func newStatus(a *app) *cobra.Command {
	c := &statusConfig{format: "text"}
	cmd := &cobra.Command{
		Use:   "status",
		Short: "A running cluster at a glance, and what needs attention",
		Long: `status shows who leads, and of each member its role, its build, what it has applied, how far it lags, its snapshot, and the room on its disk. Below
stands what needs attention, each with what to do about it. Nodes may be down: the address of one that answers is enough.

LAG counts chosen slots that a node has not applied. With several groups it is the worst one's, LEADS says how many groups a node leads, and the columns
before and behind them are of group 1. SNAPSHOT is the newest one's slot and size, LOG the size of the log's files.

Exit codes: 0 nothing needs attention, 7 the cluster works and something needs attention, 8 it accepts no writes, or some of its groups do not, 1 no node answers, 2 usage,
130 interrupted.`,
		Example: `  paxbench status --targets 127.0.0.1:7001 --cluster-id 7
  paxbench status --targets 127.0.0.1:7001 --cluster-id 7 --watch
  paxbench status --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7 --format json`,
		Args: noArgs,
	}
	fs := cmd.Flags()
	clusterFlags(fs, &c.targets, &c.clusterID, &c.tls)
	fs.DurationVar(&c.watch, "watch", 0, "look again and again, with this pause, until interrupted; --watch alone: every 2s; 0s: look once")
	fs.Lookup("watch").NoOptDefVal = "2s"
	fs.Var(&choice{value: &c.format, choices: []string{"text", "json"}}, "format", "text or json; with --watch an object each time")
	configFlags(cmd, a, func() (err error) {
		if c.watch < 0 {
			return usagef("--watch %s: it must be above 0s", c.watch)
		}
		if c.nodes, err = reach("status", c.targets, c.clusterID, c.tls); err != nil {
			return err
		}
		return a.status(c)
	})
	return cmd
}

func (a *app) status(c *statusConfig) error {
	a.begin()
	ctx, release := interruptible()
	defer release()
	for {
		answer, err := c.look(ctx)
		if ctx.Err() != nil {
			return &codeError{code: exitInterrupted}
		}
		if c.watch == 0 && err != nil {
			return err
		}
		if err := c.show(a.out, answer, err); err != nil {
			return err
		}
		if c.watch == 0 {
			if code := stateCodes[answer.State]; code != exitOK {
				return &codeError{code: code}
			}
			return nil
		}
		select {
		case <-time.After(c.watch):
		case <-ctx.Done():
			return &codeError{code: exitInterrupted}
		}
	}
}

// show prints what was found, or, while it is watched, why nothing was.
func (c *statusConfig) show(w io.Writer, answer *statusAnswer, failed error) error {
	if c.format == "json" {
		if failed != nil {
			return json.NewEncoder(w).Encode(map[string]any{"schema_version": 1, "time": time.Now(), "cluster": c.clusterID, "error": failed.Error()})
		}
		e := json.NewEncoder(w)
		if c.watch == 0 {
			e.SetIndent("", " ")
		}
		return e.Encode(answer)
	}
	text := ""
	if c.watch != 0 {
		text = time.Now().Format(time.DateTime) + "\n"
		if isTerminal(w) {
			text = "\x1b[H\x1b[2J" + text
		}
	}
	if failed != nil {
		text += failed.Error() + "\n"
	} else {
		text += answer.text()
	}
	if c.watch != 0 && !isTerminal(w) {
		text += "\n"
	}
	_, err := io.WriteString(w, text)
	return err
}

// doubtPause is longer than a leader takes to notice that it has lost its majority, and a follower that it has lost its leader.
const doubtPause = time.Second

// look asks every member. If no majority confirms the leader it asks once more: those that answer may not have noticed yet what is gone.
func (c *statusConfig) look(ctx context.Context) (*statusAnswer, error) {
	found, err := c.nodes.Find(ctx)
	if err == nil {
		if leader, answers := found.Leader(); leader != 0 && (!answers || !majority(found)) || len(leaderless(found.Members)) > 0 {
			select {
			case <-time.After(doubtPause):
			case <-ctx.Done():
			}
			found, err = c.nodes.Find(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	return diagnose(c, found), nil
}

// majority reports whether more than half of the members answer.
func majority(found *cluster.Found) bool {
	answer := 0
	for _, m := range found.Members {
		if m.Err == nil {
			answer++
		}
	}
	return 2*answer > len(found.Members)
}

// adminTLS returns --tls for a command that changes the members. It is a placeholder if the cluster would refuse the caller's certificate for that.
func (c *statusConfig) adminTLS() string {
	if c.nodes.TLS != nil {
		if who, err := certs.Own(c.nodes.TLS); err != nil || who.Role != certs.Admin {
			return "ADMIN-CERTIFICATE"
		}
	}
	return c.tls
}

// diagnose derives the cluster's state from its members' answers.
func diagnose(c *statusConfig, found *cluster.Found) *statusAnswer {
	s := &statusAnswer{SchemaVersion: 1, Time: time.Now(), Cluster: wire.ClusterID(c.clusterID), Notes: found.Notes, tls: c.adminTLS()}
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
		member := statusMember{Node: m.Node, Addr: m.Addr, Answers: m.Err == nil}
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
	s.Groups = lookAtGroups(found.Members)
	s.Attention = s.remarks(reached)
	s.Notes = append(s.Notes, s.builds()...)
	s.State = stateOK
	switch {
	case leader == 0 || s.refuses() || s.Groups != nil && len(s.Groups.Leaderless) > 0:
		s.State = stateNoWrites
	case len(s.Attention) > 0:
		s.State = stateAttention
	}
	return s
}

// lag is how many chosen slots a member has not applied. The nodes are asked one after the other while the log grows, so what the member
// itself has heard counts; what the leader says does if the member does not hear the leader, or is of a build that does not say it.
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
