package systems

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/units"
)

// This file measures the part filled. A fill takes minutes, so each system has one cluster for all rounds. A cluster is
// suspended outside its turns. Its compactions can therefore neither catch up for free nor disturb another system.

// The load on a filled store.
const (
	filledClients  = 4
	filledInflight = 64
	filledCalls    = filledClients * filledInflight
	// A round has at least roundWritesMin writes, so that those in flight at its ends hardly count. It has at most
	// roundWritesMax, because the audit can tell only so many writes of one slice apart.
	roundWritesMin = 20 * filledCalls
	roundWritesMax = 40_000_000
)

// jvmHeap is the default of the option heap in ZooKeeper's adapter.
const jvmHeap = "1GiB"

// Filled holds all rounds of one system with a filled store.
type Filled struct {
	Trial
	Writes   []FilledWrites  `json:"writes"`
	Reads    []Point         `json:"reads"`
	Restarts []int64         `json:"restarts_ns"`
	Peak     bench.Footprint `json:"peak"` // from the fill to the last round
}

// FilledWrites is one round of writes.
type FilledWrites struct {
	Point
	Ops        uint64 `json:"ops"`
	LongestGap int64  `json:"longest_gap_ns"`
}

// filledConfig returns the settings of a system's cluster.
func (p *Plan) filledConfig(c bench.Config, system string) bench.Config {
	c = p.config(c, system, 1)
	c.Load.Clients = filledClients
	c.Load.Inflight = filledInflight
	c.Load.Duration = p.Slice
	return c
}

// roundWrites returns the number of writes that one round measures.
func (p *Plan) roundWrites(keys int) uint64 {
	rounds := uint64(max(p.Rounds, 1))
	return max((uint64(keys)*uint64(p.Overwrites)+rounds-1)/rounds, roundWritesMin)
}

// checkFilled returns an error if the part cannot be measured with c.
func (p *Plan) checkFilled(c bench.Config) error {
	for _, system := range p.Apart {
		if !slices.Contains(p.Systems, system) {
			return fmt.Errorf("--apart %s: that system is not in --systems", system)
		}
	}
	switch {
	case len(c.Hosts)+len(c.LoadHosts) > 0:
		return errors.New("the part filled runs only on this machine; leave out --hosts and --load-hosts")
	case p.PinMapped && os.Geteuid() != 0:
		return errors.New("--pin-mapped locks gigabytes in memory, which needs root")
	case c.Nodes < 3:
		return fmt.Errorf("--nodes %d: the part filled restarts a follower, which needs at least 3 nodes", c.Nodes)
	case p.roundWrites(c.Load.Keys) > roundWritesMax:
		return fmt.Errorf("a round can have at most %s writes; raise --rounds, or lower --overwrites",
			result.Count(roundWritesMax))
	case len(p.Systems) == 1 && p.tooLarge(p.Systems[0], &c.Load) != "":
		return fmt.Errorf("system %s: %s", p.Systems[0], p.tooLarge(p.Systems[0], &c.Load))
	}
	return nil
}

// tooLarge explains why a system cannot hold the store of l. It returns "" if nothing is known against it.
func (p *Plan) tooLarge(system string, l *load.Config) string {
	if nameOf(system) != jvm {
		return ""
	}
	heap, err := units.ParseBytes(cmp.Or(p.Options[system]["heap"], jvmHeap))
	size := float64(l.Keys) * l.Values.Sizes.Mean()
	if err != nil || size < float64(heap) { // the adapter reports a wrong option
		return ""
	}
	return fmt.Sprintf("it keeps all values in its Java heap, which is set to %s, and they take %s; "+
		"--system-option %s:heap=SIZE gives each node more", result.Bytes(float64(heap)), result.Bytes(size), jvm)
}

// A filledCluster is a system's cluster while it is measured.
type filledCluster struct {
	Filled
	testbed *bench.Testbed
	peak    func() bench.Footprint
	unpin   func() error
	err     error // the first failure, after which the cluster gets no more turns
}

// turn runs step while the cluster is awake.
func (c *filledCluster) turn(ctx context.Context, step func() error) {
	if c == nil || c.err != nil {
		return
	}
	c.err = c.testbed.Resume(ctx)
	if c.err == nil {
		c.err = step()
	}
	c.err = cmp.Or(c.err, c.testbed.Pause())
}

// filledStores measures the part.
func (m *measurement) filledStores() {
	if m.Overwrites == 0 {
		return
	}
	for _, systems := range m.filledSets() {
		m.takeTurns(systems)
	}
}

// filledSets returns the sets of systems whose clusters exist at the same time.
func (p *Plan) filledSets() (sets [][]string) {
	var together []string
	for _, system := range p.Systems {
		if slices.Contains(p.Apart, system) {
			sets = append(sets, []string{system})
		} else {
			together = append(together, system)
		}
	}
	if len(together) == 0 {
		return sets
	}
	return slices.Insert(sets, 0, together)
}

// takeTurns measures the systems. All rounds of writes come first, because reads and restarts give compactions time.
func (m *measurement) takeTurns(systems []string) {
	clusters := map[string]*filledCluster{}
	m.each(systems, 1, func(system string, _ int) { clusters[system] = m.openFilled(system) })
	for _, measure := range []func(*filledCluster, int) error{m.overwrite, m.restartAndRead} {
		m.each(systems, m.Rounds, func(system string, round int) {
			c := clusters[system]
			c.turn(m.stopping, func() error { return measure(c, round) })
		})
	}
	for _, system := range systems {
		if c := clusters[system]; c != nil {
			m.closeFilled(c)
		}
	}
}

// openFilled starts and fills a system's cluster. It returns nil if the system cannot hold the store.
func (m *measurement) openFilled(system string) *filledCluster {
	config := m.filledConfig(m.lab.Config, system)
	config.Log = func(format string, args ...any) { m.lab.Log("%s: %s", system, fmt.Sprintf(format, args...)) }
	if why := m.tooLarge(system, &config.Load); why != "" {
		m.record.NotFilled[system] = why
		config.Log("not run: %s", why)
		return nil
	}
	c := &filledCluster{Filled: Filled{Trial: Trial{System: system, Round: 1, Safety: result.Unchecked}}}
	c.testbed, c.err = bench.OpenTestbed(m.stopping, config)
	c.turn(m.stopping, func() error {
		c.peak = c.testbed.WatchFootprint()
		if m.PinMapped {
			c.unpin = c.testbed.PinMapped()
		}
		return c.testbed.Fill(m.stopping)
	})
	return c
}

// overwrite measures one round of writes. The warm-up also covers the election that ZooKeeper holds after a suspension.
func (m *measurement) overwrite(c *filledCluster, round int) error {
	run, err := c.testbed.MeasureWrites(m.stopping, m.warmup(c.System), m.roundWrites(m.lab.Config.Load.Keys))
	if err != nil {
		return err
	}
	p := pointOf(Load{Outstanding: filledCalls}, run)
	c.Writes = append(c.Writes, FilledWrites{p, run.Throughput.Ops, run.Throughput.LongestGap})
	m.lab.Log("round %d/%d, %s: %s writes/s, p99 %s", round, m.Rounds, c.System, result.Count(p.OpsPerSec),
		result.Duration(p.p99()))
	return nil
}

// restartAndRead measures one restart and one round of reads. It writes first, so that there is a log to replay.
func (m *measurement) restartAndRead(c *filledCluster, round int) error {
	ctx := m.stopping
	if _, err := c.testbed.MeasureWrites(ctx, m.warmup(c.System), filledCalls); err != nil {
		return err
	}
	restart, err := c.testbed.RestartFollower(ctx)
	if err != nil {
		return err
	}
	if err := c.testbed.CacheLeader(ctx); err != nil {
		return err
	}
	if warmup := m.warmup(c.System); round == 1 && warmup > 0 {
		if _, err := c.testbed.Measure(ctx, filledClients, filledInflight, 1, warmup); err != nil {
			return err
		}
	}
	run, err := c.testbed.Measure(ctx, filledClients, filledInflight, 1, m.Slice)
	if err != nil {
		return err
	}
	c.Restarts = append(c.Restarts, int64(restart))
	c.Reads = append(c.Reads, pointOf(Load{Outstanding: filledCalls}, run))
	m.lab.Log("round %d/%d, %s: restart in %s, %s reads/s", round, m.Rounds, c.System, result.Duration(int64(restart)),
		result.Count(run.Throughput.OpsPerSec))
	return nil
}

// closeFilled audits a cluster, removes it, and records it. A user who has asked to stop does not wait for the audit.
func (m *measurement) closeFilled(c *filledCluster) {
	if c.peak != nil {
		c.Peak = c.peak()
	}
	if c.err == nil {
		c.err = cmp.Or(m.stopping.Err(), c.testbed.Resume(m.stopping))
	}
	var safety *result.Safety
	if c.err == nil {
		safety, c.err = c.testbed.Audit(m.stopping)
	}
	if errors.Is(c.err, context.Canceled) || errors.Is(c.err, bench.ErrInterrupted) {
		c.err = nil
	}
	if c.unpin != nil {
		c.err = cmp.Or(c.err, c.unpin())
	}
	if c.testbed != nil {
		run := c.testbed.Describe()
		if safety != nil {
			run.Safety = *safety
			c.judge(run)
		}
		m.describe(c.System, run, false)
		c.err = c.testbed.Close(safety, c.err)
	}
	c.fail(c.err)
	if c.err != nil || len(c.Writes) > 0 {
		m.record.Filled = append(m.record.Filled, c.Filled)
		m.lab.Log("%s: %s", c.System, c.progress("peak memory "+result.Bytes(float64(c.Peak.Memory))))
	}
}
