package kvclient

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/engine/internal/cleanup"
	"github.com/paxbench/paxbench/internal/base/await"
)

// paced is a group whose commands are the steps of a cleanup. Each step restarts the context's idle timeout.
type paced struct {
	group
	pacer *cleanup.Pacer
	from  []byte // see cleanup.Header
}

func newPacer() *cleanup.Pacer {
	began := time.Now()
	return &cleanup.Pacer{Now: func() time.Duration { return time.Since(began) }}
}

func (p paced) do(ctx context.Context, cmd []byte) ([]byte, error) {
	defer await.Progress(ctx)
	return p.pacer.Step(cmd, p.from, func(cmd []byte) ([]byte, error) { return p.group.do(ctx, cmd) })
}
