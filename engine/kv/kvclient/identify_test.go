package kvclient

import (
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// answering gives every query the same answer.
type answering struct {
	engine.Simple
	answer []byte
}

func (a answering) Query(dst, _ []byte) ([]byte, error) { return append(dst, a.answer...), nil }

// Another program's cluster would take the store's commands for its own. Dial must refuse it, also if it has no name and
// its answers happen to decode.
func TestDialRefusesOtherStateMachine(t *testing.T) {
	for name, sm := range map[string]engine.StateMachine{
		"no queries": engine.Simple{},
		"zeros":      answering{answer: make([]byte, 11)},
		"null":       kv.NewNull(),
	} {
		t.Run(name, func(t *testing.T) {
			log := testcluster.Logger(t)
			c := testcluster.New(t, 1, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
				return engine.Open(engine.Config{
					Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap, Listener: n.Listener,
					Logger: log, SegmentBytes: 1 << 20, NewStateMachine: func(wire.GroupID) engine.StateMachine { return sm },
				})
			})
			if _, err := Dial(t.Context(), client.Config{Cluster: 7, Addrs: []string{c.Members[1]}}); !errors.Is(err, errOtherMachine) {
				t.Errorf("Dial returns %v", err)
			}
		})
	}
}
