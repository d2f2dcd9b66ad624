package membership

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// reachTimeout is how long a node may take to check a link. That includes waiting for a name server that is down.
const reachTimeout = 15 * time.Second

// Checker checks the links between a future voter and the present ones.
type Checker struct {
	Cluster wire.ClusterID
	TLS     *tls.Config
	// Addr returns the address at which this node dials m.
	Addr func(m wire.Member) string
	// Running reports whether the leader reaches a voter.
	Running func(wire.NodeID) bool
}

// Check returns an error unless the candidate and each running voter can dial each other.
func (c Checker) Check(ctx context.Context, candidate wire.Member, voters []wire.Member) error {
	errs := await.Each(voters, func(_ int, voter wire.Member) error {
		if !c.Running(voter.Node) {
			return nil
		}
		directions := [][2]wire.Member{{candidate, voter}, {voter, candidate}}
		err := cmp.Or(await.Each(directions, func(_ int, d [2]wire.Member) error { return c.link(ctx, d[0], d[1]) })...)
		if err != nil && c.Running(voter.Node) { // it may have stopped during the check
			return err
		}
		return nil
	})
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("every running voter must reach a new voter, but %s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return ctx.Err()
}

// link asks one node whether it can dial another.
func (c Checker) link(ctx context.Context, from, to wire.Member) error {
	ctx, cancel := await.WithIdleTimeout(ctx, reachTimeout)
	defer cancel()
	link, err := c.ask(ctx, from, to, c.TLS)
	if errors.Is(err, transport.ErrNoTLS) { // the cluster is being migrated to TLS, and the answer is no secret
		link, err = c.ask(ctx, from, to, nil)
	}
	if denied, ok := errors.AsType[*transport.DeniedError](err); ok && denied.Reason == transport.RejectIdentity {
		return nil // early builds serve no node as a client
	}
	if err != nil {
		return fmt.Errorf("node %d could not be asked whether it reaches node %d: %v", from.Node, to.Node, err)
	}
	if link.Error != "" {
		return fmt.Errorf("node %d cannot reach node %d at %s: %s", from.Node, to.Node, cmp.Or(link.Addr, to.Addr), link.Error)
	}
	return nil
}

func (c Checker) ask(ctx context.Context, from, to wire.Member, secure *tls.Config) (link adminapi.Link, err error) {
	node, err := client.NodeConfig{Addr: c.Addr(from), Cluster: c.Cluster, TLS: secure, AsNode: true}.Dial(ctx)
	if err != nil {
		return link, err
	}
	defer node.Close()
	reply, err := node.Admin(ctx, adminapi.Joiner{Node: to.Node, Addr: to.Addr}.Op(adminapi.ReachOp))
	if err == nil {
		err = json.Unmarshal(reply, &link)
	}
	return link, err
}

// reportedLinks returns the links in a node's health report, or nil if it sends none.
func reportedLinks(ctx context.Context, ask adminapi.AskMembers) map[wire.NodeID]adminapi.Link {
	ctx, cancel := await.WithIdleTimeout(ctx, reachTimeout)
	defer cancel()
	var report adminapi.Report
	reply, err := ask(ctx, adminapi.Op)
	if err != nil || json.Unmarshal(reply, &report) != nil {
		return nil
	}
	links := map[wire.NodeID]adminapi.Link{}
	for _, link := range report.Links {
		links[link.Peer] = link
	}
	return links
}
