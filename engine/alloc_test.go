//go:build !race

package engine

import (
	"context"
	"math"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// These tests are excluded from race builds, because the race detector makes sync.Pool drop items on purpose.

// done is a reusable Completion.
type done chan wire.Status

func (d done) Complete(r *Result) { d <- r.Status }

// steady configures a node to keep only a short log, so that the log's buffers return to their pools during the test.
func steady(c *Config) {
	c.NewStateMachine = fake.NewNull
	c.SnapshotBytes, c.RetainBytes, c.SegmentBytes = 2<<20, 1<<20, 4<<20
	c.Fsync = wal.Policy{Mode: wal.Never} // the test does not measure the disk
}

// mallocsPer returns the average number of allocations per call of fn, counted over all goroutines. Background
// activity, such as a garbage collection or a queue that is still growing, can inflate one measurement. So if the
// average exceeds allocsMax, mallocsPer measures again, up to 8 times, and returns the lowest average.
func mallocsPer(n int, fn func()) float64 {
	calls := func() {
		for range n {
			fn()
		}
	}
	best := math.Inf(1)
	for try := 0; try < 8 && best > allocsMax; try++ {
		calls() // warm up the buffer pools before measuring
		best = min(best, float64(testutil.CountAllocs(calls))/float64(n))
	}
	return best
}

// allocsMax is the highest average number of allocations per call that a test accepts. It is below 1, so that code that
// allocates on every call fails.
const allocsMax = 0.5

// TestProposeAllocs checks that the path from ProposeBlock to the reply does not allocate in steady state.
func TestProposeAllocs(t *testing.T) {
	c := newCluster(t, 1, false, steady)
	g := c.Leader().Group(1)
	id := c.OpenSession()
	first := wire.Seq(1)
	d := make(done, 1)
	per := mallocsPer(1000, func() {
		f := wire.Get(4 << 10)
		commands16(f, id, first, 100)
		first += 100
		if err := g.ProposeBlock(f, d); err != nil {
			t.Fatal(err)
		}
		if s := <-d; s != wire.StatusOK {
			t.Fatal(s)
		}
	})
	t.Logf("%.3f allocations per block", per)
	if per > allocsMax {
		t.Errorf("%.2f allocations per block of 100 commands", per)
	}
}

// replies is a client handler that signals done for every Reply frame.
type replies struct {
	t    testing.TB
	done chan struct{}
}

func (r *replies) Frame(f *wire.Buffer) {
	var reply wire.Reply
	if err := wire.DecodeReply(f.Bytes(), &reply); err != nil || reply.Status != wire.StatusOK {
		r.t.Errorf("%+v %v", reply, err)
	}
	f.Release()
	r.done <- struct{}{}
}

func (r *replies) Closed(error) {}

// TestClientAllocs checks that proposing through a client connection to a three-node cluster does not allocate in
// steady state.
func TestClientAllocs(t *testing.T) {
	testutil.Long(t)
	c := newCluster(t, 3, true, func(c *Config) {
		steady(c)
		c.ElectionTicks = 250 // the client below cannot follow a new leader
	})
	id := c.OpenSession()
	r := &replies{t, make(chan struct{}, 1)}
	conn, err := transport.DialClient(context.Background(), c.Leader().Addr().String(),
		transport.ClientConfig{Cluster: 77},
		func(*transport.ClientConn) transport.ClientHandler { return r })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	first := wire.Seq(1)
	per := mallocsPer(1000, func() {
		f := wire.NewPropose(4 << 10)
		commands16(f, id, first, 100)
		wire.SealPropose(f, 77, 1, uint64(first), 0)
		first += 100
		conn.Send(f)
		<-r.done
	})
	t.Logf("%.3f allocations per block", per)
	if per > allocsMax {
		t.Errorf("%.2f allocations per block of 100 commands, on three nodes and a client", per)
	}
}

// countdown is a reusable CommandDone that signals after a number of commands. Only one goroutine may complete them.
type countdown struct {
	left int
	done chan struct{}
}

func (d *countdown) CommandDone(r *CommandResult) {
	if d.left--; d.left == 0 {
		d.done <- struct{}{}
	}
}

// TestGoQueryAllocs checks that GoQuery and GoBarrier do not allocate in steady state.
func TestGoQueryAllocs(t *testing.T) {
	c := newCluster(t, 1, false, steady)
	g := c.Leader().Group(1)
	req := make([]byte, 16)
	last := countdown{done: make(chan struct{}, 1)}
	per := mallocsPer(1000, func() {
		last.left = 200
		for range 100 {
			if err := g.GoQuery(req, wire.QueryLinearizable, &last); err != nil {
				t.Fatal(err)
			}
			if err := g.GoBarrier(&last); err != nil {
				t.Fatal(err)
			}
		}
		<-last.done
	})
	t.Logf("%.3f allocations per 100 queries", per)
	if per > allocsMax {
		t.Errorf("%.2f allocations per 100 queries", per)
	}
}

// TestGoAllocs checks that Group.Go does not allocate in steady state.
func TestGoAllocs(t *testing.T) {
	c := newCluster(t, 1, false, steady)
	g := c.Leader().Group(1)
	cmd := make([]byte, 16)
	last := countdown{done: make(chan struct{}, 1)}
	per := mallocsPer(1000, func() {
		last.left = 100
		for range 100 {
			if err := g.Go(cmd, &last); err != nil {
				t.Fatal(err)
			}
		}
		<-last.done
	})
	t.Logf("%.3f allocations per 100 commands", per)
	if per > allocsMax {
		t.Errorf("%.2f allocations per 100 commands", per)
	}
}
