package members

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// withoutFetches is a transport whose node never catches up.
type withoutFetches struct{ transport.Transport }

func (w withoutFetches) Send(to wire.NodeID, f *wire.Buffer) bool {
	if flow.KindOf(f) != wire.KindFetch {
		return w.Transport.Send(to, f)
	}
	f.Release()
	return true
}

// outcomes receives the error of each call.
type outcomes chan error

func (o outcomes) CommandDone(r *engine.CommandResult) { o <- r.Err }

// TestAbandonedJoinerFailsItsReads stops the leader while it is adding a node. The reads that it has confirmed for that node
// wait for slots that no one will send, and would keep their memory for ever.
func TestAbandonedJoinerFailsItsReads(t *testing.T) {
	for _, groups := range []int{1, 2} { // only several groups quiesce
		t.Run(fmt.Sprint(groups), rig.Virtual(func(t *testing.T) { testAbandonedJoinerFailsItsReads(t, groups) }))
	}
}

func testAbandonedJoinerFailsItsReads(t *testing.T, groups int) {
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) {
		cfg.Groups = groups
		cfg.Members = maps.Clone(cfg.Members)
		cfg.Members[cfg.Node] = fmt.Sprint("node-", cfg.Node)
		if cfg.Node == 4 {
			cfg.Join = true
			cfg.Transport = withoutFetches{cfg.Transport}
		}
	})
	c.Propose("a")
	leader := c.Leader()
	joiner, err := c.Open(4, true, nil)
	c.Must(err)
	add := paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}}
	c.Must(rig.Stages(leader.Group(1)).ChangeMembers(add, func(error) {}))
	time.Sleep(500 * time.Millisecond)

	read := make(outcomes, 1)
	c.Must(rig.Stages(joiner.Group(1)).Requests.GoReadBarrier(read))
	time.Sleep(500 * time.Millisecond)
	if len(read) > 0 {
		t.Fatalf("the read did not wait for its slot: %v", <-read)
	}
	c.Halt(rig.ID(leader))
	time.Sleep(time.Minute)
	if len(read) == 0 {
		t.Fatal("the read still waits")
	}
	if err := <-read; !errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("the read ended with %v, want ErrNotLeader", err)
	}
}
