package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// reportTimeout limits the wait for a health report. A node waits up to a second for its peers.
const reportTimeout = 3 * time.Second

// answer is the result of asking the cluster.
type answer struct {
	values    values
	bootstrap bool // there is no cluster yet, and this node is to start it
}

// ask returns the cluster's settings. It also asks at the addresses in more.
func (s *Start) ask(ctx context.Context, more ...string) (answer, error) {
	c := &s.given
	nodes := admin.AsNode(admin.Nodes{Cluster: c.Cluster, Addrs: slices.Concat(c.JoinVia, more)})
	for _, id := range slices.Sorted(maps.Keys(c.Peers)) {
		if id != c.Node {
			nodes.Addrs = append(nodes.Addrs, cmp.Or(c.PeerAddrs[id], c.Peers[id]))
		}
	}
	if c.TLS != "" {
		var err error
		if nodes.TLS, err = certs.Beside(c.TLS).Load(); err != nil {
			return answer{}, err
		}
	}
	if err := s.keepOwnCluster(ctx, &nodes); err != nil {
		return answer{}, err
	}
	if !s.first && s.recorded == nil {
		if v := s.settingsOfLeader(ctx, nodes); len(v) == len(names) {
			return answer{values: v}, nil
		}
	}
	survey, err := (&admin.Surveyor{Nodes: nodes}).Survey(ctx)
	if err != nil {
		if errors.As(err, new(*admin.UnreachableError)) { // whose advice is about --targets
			err = errNoMember
		}
		return answer{}, err
	}
	defer survey.Conns.Close()
	if survey.Conns.First((*admin.Conn).KnowsMembers) != nil {
		v, err := s.settingsOf(ctx, survey)
		return answer{values: v}, err
	}
	if !s.first || s.recorded != nil || c.Rejoin {
		return answer{}, noMember(survey.Conns)
	}
	if err := allEmpty(ctx, survey.Conns, c.Node, c.JoinVia); err != nil {
		return answer{}, fmt.Errorf("it bootstraps a cluster only once every node at --join-via has answered that it is "+
			"empty, but %w", err)
	}
	return answer{values: values{}, bootstrap: true}, nil
}

// keepOwnCluster removes the addresses that lead to another cluster than the one that the node will join.
func (s *Start) keepOwnCluster(ctx context.Context, nodes *admin.Nodes) error {
	c := &s.given
	own, err := adminapi.OwnAddrs(ctx, adminapi.SeedQuery{Cluster: c.Cluster, Via: c.JoinVia, PeerAddrs: c.PeerAddrs,
		Self: wire.Member{Node: c.Node, Addr: c.Peers[c.Node]}, TLS: nodes.TLS})
	if own != nil {
		nodes.Addrs = own
	}
	return err
}

var errNoMember = errors.New("no member answers; check --join-via")

// noMember says what was found at each address.
func noMember(conns admin.Conns) error {
	return fmt.Errorf("%w: %s", errNoMember, units.List(conns, "; ", func(c *admin.Conn) string {
		if c.Err != nil {
			return c.Addr + ": " + admin.Why(c.Err)
		}
		return fmt.Sprintf("%v is not a member either", c)
	}))
}

// leaderTimeout limits the search of settingsOfLeader, so that silent addresses do not cost their timeout twice.
const leaderTimeout = time.Second

// settingsOfLeader returns the leader's settings, or nil. That takes half the round trips of a survey, which matters
// across regions. The survey that follows a failure reports its cause.
func (s *Start) settingsOfLeader(ctx context.Context, nodes admin.Nodes) values {
	search, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	c, err := (&admin.Surveyor{Nodes: nodes}).FindLeader(search, 1)
	if err != nil {
		return nil
	}
	defer c.Close()
	if c.Leader != c.Node || c.Node == s.given.Node {
		return nil
	}
	r, err := healthOf(ctx, c)
	if err != nil {
		return nil
	}
	v := values{}
	v.fill(r.Settings)
	return v
}

// settingsOf merges the other nodes' settings. The leader's take precedence, and then the other voters'.
func (s *Start) settingsOf(ctx context.Context, survey *admin.Survey) (values, error) {
	nodes := survey.All()
	leader, _ := survey.Leader()
	if leader == 0 && len(s.given.JoinVia) == 0 { // the only node that answers may be one that the others refuse
		return nil, errors.New("the cluster has no leader")
	}
	if i := slices.IndexFunc(nodes, func(m admin.Replica) bool { return m.Node == leader }); i > 0 {
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}
	merged := values{}
	var missing error
	for _, m := range nodes {
		if m.Addr == s.given.Peers[s.given.Node] || m.Node == s.given.Node && len(nodes) > 1 {
			continue
		}
		var v values
		err := m.Err
		if err == nil {
			v, err = reported(ctx, survey.Conns.At(m.Addr))
		}
		if err != nil {
			missing = fmt.Errorf("%s does not tell its settings: %s", m.Name(), admin.Why(err))
		}
		merged.fill(v)
		if len(merged) == len(names) {
			return merged, nil
		}
	}
	// After a restore, only one node may have been given the settings. A node with data can wait for it, because it runs.
	if len(merged) == 0 || s.recorded != nil {
		return merged, missing
	}
	return merged, nil
}

// reported returns a node's settings.
func reported(ctx context.Context, c *admin.Conn) (values, error) {
	if !c.KnowsMembers() {
		return nil, errors.New("it has no data")
	}
	r, err := healthOf(ctx, c)
	if err != nil {
		return nil, err
	}
	v := values{"groups": strconv.Itoa(max(c.Groups, 1))}
	if r.Store.DiskBytes > 0 {
		v["store"] = "disk"
	}
	v.fill(r.Settings)
	return v, nil
}

// healthOf returns a node's health report.
func healthOf(ctx context.Context, c *admin.Conn) (r adminapi.Report, err error) {
	ctx, cancel := await.WithIdleTimeout(ctx, reportTimeout)
	defer cancel()
	err = c.Ask(ctx, 1, adminapi.Op, &r)
	return r, err
}
