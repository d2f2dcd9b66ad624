package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/remedy"
)

// This file lets an empty node create a cluster of its own, which the other nodes at Config.Via then join.

// ErrClusterFound means that a node which was about to create a cluster has found one.
var ErrClusterFound = errors.New("a cluster has answered at JoinVia since this node started: open the node again to join it")

// AwaitAllEmpty returns nil once every node at c.Via has answered twice that it knows of no cluster. c.Listen must be set,
// because the members of a cluster may find this node even if it does not find them. waits gets each obstacle.
func AwaitAllEmpty(ctx context.Context, c Config, waits func(error)) error {
	passed := false
	for {
		err := askAllEmpty(ctx, c)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, ErrClusterFound), err == nil && passed:
			return err
		case err != nil:
			waits(err)
		}
		passed = err == nil
		if err := await.Sleep(ctx, adminapi.ListenFor); err != nil {
			return err
		}
	}
}

func askAllEmpty(ctx context.Context, c Config) error {
	f := newFinder(c)
	defer f.disconnect()
	f.resolve(ctx)
	addrs := append([]string{c.Listen}, f.via...)
	answers := make([]adminapi.EmptyAnswer, len(addrs))
	errs := await.Each(addrs, func(i int, addr string) error {
		answers[i].Addr = addr
		return f.askPast(ctx, &answers[i])
	})
	for i, err := range errs {
		if errors.Is(err, ErrClusterFound) {
			return err
		}
		if err != nil {
			answers[i].Silent = err.Error()
		}
	}
	return adminapi.AllEmpty(ctx, answers, c.Self.Node, c.Via)
}

// askPast fills in the answer of the node at a.Addr.
func (f *finder) askPast(ctx context.Context, a *adminapi.EmptyAnswer) error {
	c, err := f.connect(ctx, a.Addr)
	if err != nil {
		return err
	}
	a.Node = c.welcome.Node
	if c.welcome.UUID != "" && a.Node != f.c.Self.Node {
		return fmt.Errorf("%v: %w", a, ErrClusterFound)
	}
	ctx, cancel := await.WithIdleTimeout(ctx, 2*helloTimeout) // the node itself waits for its peers
	defer cancel()
	text, err := c.AdminOf(ctx, 1, adminapi.Op)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &a.Report); err != nil {
		return err
	}
	a.Used = c.welcome.UUID != "" || remedy.ParseVerdict(a.Report.Verdict) != remedy.Intact
	return nil
}
