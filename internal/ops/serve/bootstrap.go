package serve

import (
	"context"
	"errors"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// This file asks whether a node with --start alone and --join-via may bootstrap a cluster. adminapi.AllEmpty decides.

var errListening = errors.New("it listens for members of an existing cluster before it bootstraps one")

// askAndListen is like ask, but allows a bootstrap only if the answer is the same a moment later. addr is where the open
// node listens: the members may find the node, even if it does not find them.
func (s *Start) askAndListen(ctx context.Context, addr string) (answer, error) {
	a, err := s.ask(ctx, addr)
	if !a.bootstrap {
		return a, err
	}
	if err := await.Sleep(ctx, adminapi.ListenFor); err != nil {
		return answer{}, err
	}
	return s.ask(ctx, addr)
}

// allEmpty completes the answers of a survey, and returns the verdict of adminapi.AllEmpty.
func allEmpty(ctx context.Context, conns admin.Conns, self wire.NodeID, via []string) error {
	answers := make([]adminapi.EmptyAnswer, len(conns))
	for i, c := range conns {
		a := &answers[i]
		*a = adminapi.EmptyAnswer{Addr: c.Addr, Node: c.Node, Used: c.Founding != "" || c.Status.Suspect != ""}
		err := c.Err
		if err == nil {
			a.Report, err = healthOf(ctx, c)
		}
		if err != nil {
			a.Silent = admin.Why(err)
			break
		}
	}
	return adminapi.AllEmpty(ctx, answers, self, via)
}
