package kvclient

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/await"
)

// paced is a group whose commands are the steps of a cleanup. Each step restarts the context's idle timeout.
type paced struct {
	group
	pacer *upkeep.Pacer
	from  []byte // see upkeep.Header
}

func newPacer() *upkeep.Pacer {
	began := time.Now()
	return &upkeep.Pacer{Now: func() time.Duration { return time.Since(began) }}
}

func (p paced) do(ctx context.Context, cmd []byte) ([]byte, error) {
	defer await.Progress(ctx)
	return p.pacer.Step(cmd, p.from, func(cmd []byte) ([]byte, error) { return p.group.do(ctx, cmd) })
}
