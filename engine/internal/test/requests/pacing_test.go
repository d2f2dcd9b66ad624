package requests

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// gridShape is a cluster of the pacing grid. Node 1 leads.
type gridShape struct {
	name          string
	nodes, groups int
	fastDisks     []wire.NodeID // these nodes sync ten times as fast as the others
}

// TestPacingGrid runs whole nodes in virtual time, over a grid of networks, disks and loads. A rule for when a batch
// leaves that suits one machine shows here as a cell in which writes wait. CPU time is free in virtual time;
// TestBusyGroupsKeepOneSlotInFlight covers the other case. With -v, the test prints each cell.
func TestPacingGrid(t *testing.T) {
	testutil.Slow(t)
	const us = time.Microsecond
	for i, shape := range []gridShape{
		{"3 nodes", 3, 1, nil},
		{"7 nodes", 7, 1, nil},
		{"fast leader", 3, 1, []wire.NodeID{1}},
		{"slow leader", 5, 1, []wire.NodeID{2, 3, 4}},
		{"4 groups", 3, 4, nil},
	} {
		for j, roundTrip := range []time.Duration{100 * us, 2000 * us, 10_000 * us, 100_000 * us} {
			for k, sync := range []time.Duration{50 * us, 1000 * us, 5000 * us, 20_000 * us} {
				// The sample has one cell of each shape, and covers every round trip and every sync time.
				sampled := j == i%4 && k == (i+2)%4
				if !sampled && !testutil.LongEnabled() {
					continue
				}
				t.Run(fmt.Sprint(shape.name, "/", roundTrip, "/", sync), rig.Virtual(func(t *testing.T) {
					newGridCell(t, shape, roundTrip, sync).check()
				}))
			}
		}
	}
}

// gridCell is a running cluster of the grid.
type gridCell struct {
	t               *testing.T
	groups          []*engine.Group // on the leader
	roundTrip, sync time.Duration
	equalDisks      bool
	alone           time.Duration // the latency of a single write
}

func newGridCell(t *testing.T, shape gridShape, roundTrip, sync time.Duration, more ...func(*engine.Config)) *gridCell {
	c := rig.NewCluster(t, shape.nodes, false, func(c *engine.Config) {
		withNull(c)
		c.Tick = 0
		c.ElectionTicks = 0
		c.Prefer = 1
		c.Groups = shape.groups
		disk := unevenDisk{memfs.New(), sync, uint64(c.Node)}
		if slices.Contains(shape.fastDisks, c.Node) {
			disk.sync /= 10
		}
		c.FS = disk
		for _, configure := range more {
			configure(c)
		}
	})
	c.Net.SetFault(transport.Fault{DelayMin: roundTrip / 2, DelayMax: roundTrip / 2})
	cell := &gridCell{t: t, groups: rig.Groups(c.Nodes[1]), roundTrip: roundTrip, sync: sync,
		equalDisks: shape.fastDisks == nil}
	for _, g := range cell.groups {
		testcluster.Eventually(t, "node 1 leads", func() bool { return g.Status().Role == "leader" })
		cell.must(g.Do(t.Context(), nil)) // opens the session
	}
	var took []time.Duration
	for range 21 {
		time.Sleep(2 * sync)
		took = append(took, timeOf(func() { cell.propose(0) }))
	}
	cell.alone = percentile(took, 50)
	return cell
}

func (c *gridCell) check() {
	// At the median, a write waits for half of the sync that is running, and for its slot. If a sync takes most of the
	// latency, it also waits for the later of several disks.
	p50Max := c.alone*105/100 + min(c.sync, c.alone)*4/5
	if 2*c.sync <= c.roundTrip {
		p50Max = min(p50Max, c.alone*5/4)
	}
	p90Max := c.alone*115/100 + c.sync
	if c.sync*20 <= c.roundTrip {
		p90Max = c.alone * 112 / 100
	}
	for _, load := range []struct {
		name       string
		perLatency float64
		write      func(int)
	}{{"light", 2, c.propose}, {"heavy", 50, c.propose}, {"Do", 10, c.do}} {
		took := c.openLoop(load.perLatency, load.write)
		c.expect(load.name+" p50", percentile(took, 50), p50Max)
		c.expect(load.name+" p90", percentile(took, 90), p90Max)
	}
	closedMax := p90Max
	if len(c.groups) == 1 && c.equalDisks && 2*c.sync >= c.roundTrip { // all callers share one batch
		closedMax = c.alone * 110 / 100
	}
	c.expect("closed Do", c.closedLoop(func(i int) func() { return func() { c.do(i) } }), closedMax)
	c.expect("closed sessions", c.closedLoop(c.session), closedMax)
	c.expect("closed Propose", c.closedLoop(func(i int) func() { return func() { c.propose(i) } }), closedMax)
}

func (c *gridCell) expect(figure string, got, most time.Duration) {
	c.t.Logf("%s: %.2f times one write alone", figure, float64(got)/float64(c.alone))
	if got > most {
		c.t.Errorf("%s is %v, want at most %v; one write alone takes %v", figure, got, most, c.alone)
	}
}

// openLoop returns the latencies of writes that arrive at random, perLatency of them in the time of one write alone.
func (c *gridCell) openLoop(perLatency float64, write func(int)) []time.Duration {
	random := rand.New(rand.NewPCG(1, 2))
	starts := make([]time.Duration, 150+int(6*perLatency))
	for i := 1; i < len(starts); i++ {
		starts[i] = starts[i-1] + time.Duration(random.ExpFloat64()*float64(c.alone)/perLatency)
	}
	took := make([]time.Duration, len(starts))
	fake.InParallel(len(starts), func(i int) {
		time.Sleep(starts[i])
		took[i] = timeOf(func() { write(i) })
	})
	return took[len(took)/5:]
}

// closedLoop returns the median latency of callers that start one by one, and write again shortly after each reply.
func (c *gridCell) closedLoop(newCaller func(int) (write func())) time.Duration {
	const callers, warmup, calls = 6, 36, 8
	took := make([]time.Duration, callers*calls)
	fake.InParallel(callers, func(i int) {
		write := newCaller(i)
		time.Sleep(time.Duration(i) * c.alone / callers)
		for n := -warmup; n < calls; n++ {
			time.Sleep(time.Duration(5+i) * time.Microsecond)
			took[i*calls+max(n, 0)] = timeOf(write)
		}
	})
	return percentile(took, 50)
}

func (c *gridCell) group(i int) *engine.Group { return c.groups[i%len(c.groups)] }
func (c *gridCell) propose(i int)             { c.must(c.group(i).Propose(c.t.Context(), nil)) }
func (c *gridCell) do(i int)                  { c.must(c.group(i).Do(c.t.Context(), nil)) }

// session opens a session as a remote client does, and returns a function that writes in it.
func (c *gridCell) session(i int) func() {
	send := func(block []byte) wire.SessionID {
		done := make(chan wire.SessionID, 1)
		c.must(nil, c.group(i).ProposeBlock(wire.GetCopy(block), engine.CompletionFunc(func(r *engine.Result) {
			c.must(nil, r.Err())
			done <- r.Session
		})))
		return <-done
	}
	id := send(wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0))
	var seq wire.Seq
	return func() {
		seq++
		send(wire.AppendCommand(wire.AppendBlockHeader(nil, id, seq, seq, 1, 2), []byte("x")))
	}
}

func (c *gridCell) must(_ []byte, err error) {
	if err != nil {
		c.t.Error(err)
	}
}

func timeOf(fn func()) time.Duration {
	began := time.Now()
	fn()
	return time.Since(began)
}

func percentile(took []time.Duration, percent int) time.Duration {
	slices.Sort(took)
	return took[len(took)*percent/100]
}

// unevenDisk is a disk whose syncs take virtual time. They vary by 5%, so that the nodes do not stay in step.
type unevenDisk struct {
	vfs.FS
	sync time.Duration
	seed uint64
}

type unevenFile struct {
	vfs.File
	sync   time.Duration
	random *rand.Rand
}

func (d unevenDisk) Create(name string) (vfs.File, error) { return d.wrap(d.FS.Create(name)) }
func (d unevenDisk) Open(name string) (vfs.File, error)   { return d.wrap(d.FS.Open(name)) }

func (d unevenDisk) wrap(f vfs.File, err error) (vfs.File, error) {
	return unevenFile{f, d.sync, rand.New(rand.NewPCG(d.seed, 0))}, err
}

func (f unevenFile) Datasync() error {
	time.Sleep(time.Duration(float64(f.sync) * (0.95 + f.random.Float64()/10)))
	return f.File.Datasync()
}
