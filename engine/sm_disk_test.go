package engine_test

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/testcluster"
	"github.com/paxbench/paxbench/wire"
)

func openSimple(dir string, log io.Writer, sm engine.Simple) (*engine.Node, error) {
	return engine.Open(engine.Config{
		Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: dir, Unattended: true, Bootstrap: true,
		SegmentBytes: 1 << 20, Logger: slog.New(slog.NewTextHandler(log, nil)),
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return sm },
	})
}

// With Save alone, a node would trim its log and then be unable to start.
func TestSimpleRefusesSaveWithoutLoad(t *testing.T) {
	_, err := openSimple(t.TempDir(), io.Discard, engine.Simple{Save: func(io.Writer) error { return nil }})
	if err == nil || !strings.Contains(err.Error(), "Simple.Load") {
		t.Fatal(err)
	}
}

// A state that survives a restart gets the log's commands twice. The node must say so, but not for an empty state.
func TestStateThatIsNotEmptyIsReported(t *testing.T) {
	t.Parallel()
	dir, state := t.TempDir(), []byte("header")
	sm := engine.Simple{
		Do:   func(cmd []byte) []byte { state = append(state, cmd...); return nil },
		Save: func(w io.Writer) error { _, err := w.Write(state); return err },
		Load: func(r io.Reader) (err error) { state, err = io.ReadAll(r); return err },
	}
	for i, kept := range []bool{false, false, true} {
		if !kept {
			state = []byte("header")
		}
		var log bytes.Buffer
		node, err := openSimple(dir, &log, sm)
		if err != nil {
			t.Fatal(err)
		}
		testcluster.Eventually(t, "a write", func() bool {
			_, err := node.Group(1).Propose(t.Context(), []byte("x"))
			return err == nil
		})
		if err := node.Close(); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(log.String(), "does not seem to be empty") != kept {
			t.Errorf("start %d:\n%s", i+1, &log)
		}
	}
}
