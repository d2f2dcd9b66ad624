package requests

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/wire"
)

// An application's fence could reach a member whose build cannot read it.
func TestOnlyTheEngineProposesFences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 1, false, nil)
		n := c.Leader()
		block := fake.EncodeBlock(c.OpenSession(), 2, 1, "a")
		wire.PutBlockFence(block.Bytes(), 2)
		f := wire.NewPropose(block.Len())
		f.Append(block.Bytes())
		wire.SealPropose(f, rig.ConfigOf(n).Cluster, 1, 1, 0)
		if err := n.Group(1).ProposeBlock(block, engine.CompletionFunc(func(*engine.Result) {})); !errors.Is(err,
			engine.ErrInvalid) {
			t.Errorf("ProposeBlock: %v", err)
		}
		var reply wire.Reply
		rig.Parts(n).Server.Open(rig.TrustedConn(func(f *wire.Buffer) bool {
			defer f.Release()
			return wire.DecodeReply(f.Bytes(), &reply) == nil
		})).Frame(f)
		if reply.Status != wire.StatusInvalid {
			t.Errorf("a client gets %v", reply.Status)
		}
	})
}
