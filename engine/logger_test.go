package engine

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// stuckHandler is a log handler that blocks until gate is closed.
type stuckHandler struct {
	slog.Handler
	gate chan struct{}
}

func (h stuckHandler) Handle(ctx context.Context, r slog.Record) error {
	<-h.gate
	return h.Handler.Handle(ctx, r)
}

func (h stuckHandler) WithAttrs(a []slog.Attr) slog.Handler {
	return stuckHandler{h.Handler.WithAttrs(a), h.gate}
}

func (h stuckHandler) WithGroup(name string) slog.Handler {
	return stuckHandler{h.Handler.WithGroup(name), h.gate}
}

// TestLoggerThatBlocks checks that a node can start, lead, serve and close while its log handler is blocked.
func TestLoggerThatBlocks(t *testing.T) {
	gate := make(chan struct{})
	var text fake.Lines
	c := newCluster(t, 3, true, func(c *Config) {
		c.Logger = slog.New(stuckHandler{slog.NewTextHandler(&text, nil), gate})
	})
	c.Propose("a")
	c.Equal(1) // wait for all nodes to catch up; a node that never took part cannot vote in the next election
	old := c.Leader()
	c.Stop(old.c.Node)
	if got := c.Propose("a"); got != "a:2" {
		t.Errorf("after a change of the leader: %q", got)
	}
	c.Close()
	if n := text.With(""); n != 0 {
		t.Errorf("%d lines got through", n)
	}
	close(gate)
	testcluster.Eventually(t, "the lines are there when the logger goes on", func() bool { return text.With("leading") >= 2 })
}

// TestPatientLogger checks that lines keep their order and attributes, and that dropped lines are reported.
func TestPatientLogger(t *testing.T) {
	gate := make(chan struct{})
	var text fake.Lines
	log := PatientLogger(slog.New(stuckHandler{slog.NewTextHandler(&text, nil), gate})).With("node", 7).WithGroup("g")
	const more = 20
	for i := range loggerLines + more {
		log.Info(fmt.Sprintf("line-%d.", i), "i", i)
	}
	close(gate)
	testcluster.Eventually(t, "the dropped lines are reported", func() bool { return text.With("lines are missing") == 1 })
	log.Info("last")
	text.Mu.Lock()
	defer text.Mu.Unlock()
	for i, l := range text.Text[:loggerLines] {
		if !strings.Contains(l, fmt.Sprintf("line-%d.", i)) || !strings.Contains(l, fmt.Sprintf("node=7 g.i=%d", i)) {
			t.Fatalf("line %d: %s", i, l)
		}
	}
	if last := text.Text[len(text.Text)-1]; !strings.Contains(last, "last") {
		t.Errorf("a line is not written when Info returns: %s", last)
	}
}
