package kvclient

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/changes"
	"github.com/paxbench/paxbench/internal/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// skewed is a store whose node's clock differs from the clients' clock.
type skewed struct {
	*kv.KV
	by time.Duration
}

func (s skewed) Query(dst, req []byte) ([]byte, error) {
	p, err := s.KV.Query(dst, req)
	if err == nil && req[0] == changes.QueryTime {
		seconds, _ := binary.Varint(p[len(dst):])
		p = binary.AppendVarint(dst, seconds+int64(s.by.Seconds()))
	}
	return p, err
}

// A client whose clock is ahead must not evict others' recent receipts from a full list. One whose clock is behind must
// not find the list blocked by old ones.
func TestOnceIgnoresClientClock(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		skew, age time.Duration // of the node's clock, and of the receipts by that clock
		want      error
	}{{-24 * time.Hour, 0, ErrOnceBusy}, {24 * time.Hour, 2 * receiptMinAge, nil}} {
		ctx, log := t.Context(), testcluster.Logger(t)
		cluster := testcluster.New(t, 1, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
			return engine.Open(engine.Config{Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap,
				Listener: n.Listener, Logger: log, SegmentBytes: 1 << 20,
				NewStateMachine: func(wire.GroupID) engine.StateMachine { return skewed{kv.New(), c.skew} }})
		})
		wrong := must(Dial(ctx, client.Config{Cluster: 7, Addrs: []string{cluster.Members[1]}}))
		defer wrong.Close()
		sum, other := sha256.Sum256([]byte("id")), receipt{Time: time.Now().Add(c.skew - c.age).Unix()}
		full := must(binary.Append(nil, binary.LittleEndian, slices.Repeat([]receipt{other}, receiptsMax)))
		must(do(ctx, wrong.groups[0], kv.AppendPut(nil, append([]byte(reserved), sum[16:18]...), full)))
		testcluster.Eventually(t, "the cluster is upgraded", func() bool {
			_, err := wrong.PutWith(ctx, "k", nil, PutOptions{TTL: time.Hour})
			return err == nil
		})
		if _, err := wrong.Once("id").Put(ctx, "k", nil); !errors.Is(err, c.want) {
			t.Errorf("the node's clock differs by %v: got %v, want %v", c.skew, err, c.want)
		}
	}
}
