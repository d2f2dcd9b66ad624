package backup

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A state machine without a hash shows its divergence only in its results. A backup must not copy such a replica, and must
// not accuse one whose snapshot merely has other bytes.
func TestResultsDiffer(t *testing.T) {
	var odd atomic.Uint32
	c := testcluster.New(t, 3, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
		sm := engine.Simple{
			Do: func([]byte) []byte { return fmt.Append(nil, odd.Load() == uint32(n.Node)) },
			Save: func(w io.Writer) error {
				_, err := fmt.Fprint(w, n.Node == 3)
				return err
			},
			Load: func(io.Reader) error { return nil },
		}
		return engine.Open(engine.Config{Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap,
			Listener: n.Listener, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return sm }})
	})
	// backUp returns the messages of a backup that says want. A new cluster's nodes cannot be compared at first.
	backUp := func(want string) (said string) {
		testcluster.Eventually(t, want, func() bool {
			said = ""
			_, err := c.Nodes[1].Group(1).Do(t.Context(), []byte("x"))
			if err == nil {
				err = Write(t.Context(), admin.Nodes{Cluster: 7, Addrs: []string{c.Members[1]}}, io.Discard,
					func(format string, args ...any) { said += fmt.Sprintf(format+"\n", args...) })
			}
			return err == nil && strings.Contains(said, want)
		})
		return said
	}
	if said := backUp("hashes could be compared"); strings.Contains(said, "differs") {
		t.Errorf("a healthy cluster: %s", said)
	}
	odd.Store(2)
	if said := backUp("node 2 differs"); strings.Contains(said, "bytes, from node 2") {
		t.Errorf("node 2 has diverged: %s", said)
	}
}
