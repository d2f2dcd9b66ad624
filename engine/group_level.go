package engine

import (
	"context"
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// StateMachineVersion returns the version of the state machine that is in force on this replica; see
// [Config.StateMachineVersion]. A command that is sent afterwards, through any node, is executed with at least that
// version. The replica may lag: just after Open, even in a new cluster, it can return an earlier version or 0.
func (g *Group) StateMachineVersion() int { return g.applier.Version() }

// ResetResultHash makes all replicas forget that their results have differed. Call it only if you know that their states
// are equal, and only the wording of a result has differed. It works while the group refuses commands with ErrDiverged. It
// must be called on the leader, and returns the errors of [Group.Propose].
func (g *Group) ResetResultHash(ctx context.Context) error {
	return g.proposeDirective(ctx, wire.Directive{Kind: wire.DirectiveResultsReset, Arg: feature.ResultHash})
}

// proposeDirective proposes a directive, and waits until it is executed.
func (g *Group) proposeDirective(ctx context.Context, d wire.Directive) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	done := make(chan error, 1)
	if s := g.loop.ProposeDirective(d, 0, CompletionFunc(func(r *Result) { done <- r.Err() })); s != wire.StatusOK {
		return request.StatusError(s, 0, "")
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	}
}
