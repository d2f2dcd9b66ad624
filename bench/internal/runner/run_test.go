package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/result"
)

// stuck is a Subject that writes a file and then fails.
type stuck struct {
	Subject
	config     *Config
	livelocked bool
}

var errStuck = errors.New("timeout")

func (s stuck) Start(context.Context, *host.Site) error {
	return errors.Join(errStuck, os.WriteFile(filepath.Join(s.config.Dir, "log"), nil, 0o644))
}
func (s stuck) Close(bool) error { return nil }
func (s stuck) Livelocked() bool { return s.livelocked }

// TestLivelockLeavesNoData checks that a failed run keeps its data unless an expected livelock explains the failure.
func TestLivelockLeavesNoData(t *testing.T) {
	for _, livelocked := range []bool{false, true} {
		c := &Config{Nodes: 1, DataDir: t.TempDir(), NoProbe: true, Log: t.Logf, Debug: t.Logf}
		if _, err := Run(t.Context(), c, stuck{config: c, livelocked: livelocked}); !errors.Is(err, errStuck) {
			t.Fatal(err)
		}
		if kept, _ := filepath.Glob(filepath.Join(c.DataDir, "run-*")); (kept == nil) != livelocked {
			t.Errorf("livelocked: %v, kept: %q", livelocked, kept)
		}
	}
	r := &Session{subject: stuck{livelocked: true}}
	if !r.needsInspection(&result.Result{Safety: result.Safety{Verdict: result.Violated}}, nil) {
		t.Error("a livelock removed the data of a safety violation")
	}
}
