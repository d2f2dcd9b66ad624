package kvclient

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// receipt is the layout of a receipt in the store, in little endian.
type receipt struct {
	_    [protocol.ReceiptTimeAt]byte
	Time int64
	_    [protocol.ReceiptBytes - protocol.ReceiptTimeAt - 8]byte
}

// skewed is a store whose node's clock differs from the clients' clock.
type skewed struct {
	*kv.KV
	by time.Duration
}

func (s skewed) Query(dst, req []byte) ([]byte, error) {
	p, err := s.KV.Query(dst, req)
	if err == nil && req[0] == protocol.QueryTime {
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
	}{{-24 * time.Hour, 0, ErrOnceBusy}, {24 * time.Hour, 2 * protocol.ReceiptMinAge * time.Second, nil}} {
		ctx, log := t.Context(), testcluster.Logger(t)
		cluster := testcluster.New(t, 1, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
			return engine.Open(engine.Config{Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap,
				Listener: n.Listener, Logger: log, SegmentBytes: 1 << 20,
				NewStateMachine: func(wire.GroupID) engine.StateMachine { return skewed{kv.New(), c.skew} }})
		})
		wrong := must(Dial(ctx, client.Config{Cluster: 7, Addrs: []string{cluster.Members[1]}}))
		defer wrong.Close()
		sum, other := sha256.Sum256([]byte("id")), receipt{Time: time.Now().Add(c.skew - c.age).Unix()}
		full := must(binary.Append(nil, binary.LittleEndian, slices.Repeat([]receipt{other}, protocol.ReceiptsMax)))
		must(do(ctx, wrong.groups[0], kv.AppendPut(nil, append([]byte(reserved), sum[16:18]...), full)))
		if _, err := wrong.Once("id").Put(ctx, "k", nil); !errors.Is(err, c.want) {
			t.Errorf("the node's clock differs by %v: got %v, want %v", c.skew, err, c.want)
		}
	}
}

// direct is a store in this process, which executes each command at once.
type direct struct {
	local
	store *kv.KV
	level uint8
}

func (d direct) clock() *atomic.Pointer[clockReading] { return new(atomic.Pointer[clockReading]) }

func (d direct) read(_ context.Context, req []byte) ([]byte, error) { return d.store.Query(nil, req) }

func (d direct) do(_ context.Context, cmd []byte) ([]byte, error) {
	body := wire.AppendCommand(nil, cmd)
	b := wire.Run(append(wire.AppendBlockHeader(nil, 1, 1, 0, 1, len(body)), body...), 1, 1).WithLevel(d.level)
	var out engine.Replies
	out.Reset(b)
	d.store.Apply(1, b, &out)
	p, _ := out.Block(0)
	_, n := binary.Uvarint(p)
	return p[n:], nil
}

// Receipts from next year must block their list for 10 minutes at most, however many there are. One writer whose clock
// is behind must not shorten the life of any receipt.
func TestOnceSurvivesWrongClocks(t *testing.T) {
	sum, put := sha256.Sum256([]byte("id")), kv.AppendPut(nil, []byte("k"), nil)
	for _, future := range []int{0, 1, protocol.ReceiptsMax - 1, protocol.ReceiptsMax} {
		synctest.Test(t, func(t *testing.T) {
			ctx, g := t.Context(), direct{store: kv.New(), level: feature.Highest}
			busy := func() bool { return must(writeOnce(ctx, g, "id", put)).Status == kv.StatusBusy }
			list := slices.Repeat([]receipt{{Time: time.Now().Unix()}}, protocol.ReceiptsMax)
			for i := range future {
				list[i].Time = time.Now().AddDate(1, 0, 0).Unix()
			}
			full := must(binary.Append(nil, binary.LittleEndian, list))
			must(do(ctx, g, kv.AppendPut(nil, append([]byte(reserved), sum[16:18]...), full)))
			for _, pause := range []time.Duration{10 * time.Minute, time.Second} {
				if !busy() {
					t.Errorf("%d from the future: a young receipt was dropped", future)
				}
				must(do(ctx, g, kv.AppendOnce(nil, "id", time.Now().AddDate(-1, 0, 0), put)))
				time.Sleep(pause)
			}
			if busy() {
				t.Errorf("%d from the future: the list stays full", future)
			}
		})
	}
}

// The node that serves an HTTP client must date a key by the cluster's time too, and not by its own clock.
func TestLocalOnceUsesClusterTime(t *testing.T) {
	t.Parallel()
	const skew = -24 * time.Hour
	cluster := testcluster.New(t, 1, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
		return engine.Open(engine.Config{Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap,
			Listener: n.Listener, Logger: testcluster.Logger(t), SegmentBytes: 1 << 20,
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return skewed{kv.New(), skew} }})
	})
	c, ctx := Local(cluster.Nodes[1]), t.Context()
	sum, fresh := sha256.Sum256([]byte("id")), receipt{Time: time.Now().Add(skew).Unix()}
	full := must(binary.Append(nil, binary.LittleEndian, slices.Repeat([]receipt{fresh}, protocol.ReceiptsMax)))
	must(do(ctx, c.groups[0], kv.AppendPut(nil, append([]byte(reserved), sum[16:18]...), full)))
	if _, err := c.Once("id").Put(ctx, "k", nil); !errors.Is(err, ErrOnceBusy) {
		t.Errorf("fresh receipts were dropped: %v", err)
	}
}

// The first write after a restore makes a key's version jump. A write with an idempotency key must return the real one.
func TestOnceAfterRestore(t *testing.T) {
	cluster, _ := start(t, 1)
	ctx := t.Context()
	before := must(Local(cluster.Nodes[1]).Put(ctx, "k", nil))
	cluster.Stop(1)
	restored := t.TempDir()
	plan := must(engine.PlanRefounding(engine.RefoundConfig{From: []string{filepath.Join(cluster.Dir, "1")},
		Dir: filepath.Join(restored, "1")}))
	must(0, errors.Join(plan.Write(), plan.Close()))
	cluster.Dir = restored
	c := Local(cluster.Start(1))
	kept := must(c.Get(ctx, "k")).Version
	written := must(c.Once("id").Put(ctx, "k", nil))
	if read := must(c.Get(ctx, "k")).Version; kept != before || written != read || read <= before+1 {
		t.Errorf("version %d is restored as %d; a write returns %d, and a read %d", before, kept, written, read)
	}
}

// A cluster below the lowest level must get a refusal for each request that its store lacks, and no other command in its
// place.
func TestOldClusterIsRefused(t *testing.T) {
	ctx := t.Context()
	c := newClient(localNode{})
	c.groups = []group{direct{store: kv.New()}}
	must(c.Put(ctx, "k", []byte("v")))
	_, once := c.Once("id").Put(ctx, "k", nil)
	_, lock := c.Lock(ctx, "l", time.Hour)
	_, prefix := c.DeletePrefix(ctx, "k")
	_, compact := c.Compact(ctx)
	for name, err := range map[string]error{"Once": once, "Lock": lock, "DeletePrefix": prefix, "Compact": compact} {
		if !errors.Is(err, errOldCluster) || engine.MayBeDone(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if e := must(c.Get(ctx, "k")); e.Version != 1 {
		t.Errorf("a refused write has changed the key: %+v", e)
	}
}
