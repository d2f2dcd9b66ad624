package load

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

type hiddenPlan = hidden.Field[Plan]

func (c *Config) plan() *Plan { return hidden.Get(&c.hiddenPlan) }

// Config describes a load. A zero field selects its default.
type Config struct {
	Clients int  // number of clients; default 4
	OneNode bool // all clients connect to the same node first

	// Groups is the number of groups that receive load; 0 means 1. Each client has one target per group (see Targets).
	// Operations on a key go to the group chosen by kv.GroupOf. Null commands have no key, so each client sends them to
	// the groups round-robin.
	Groups int

	Conflict Conflict // makes two nodes propose blocks at the same time

	// Inflight is the number of operations that each client may have in flight; the default is 1024. A closed loop
	// keeps exactly that many in flight. In an open loop it is a limit: further operations wait in the generator, and
	// the wait counts toward their response time.
	Inflight int

	// Rate is the total number of operations per second over all clients. Zero selects a closed loop.
	Rate    float64
	Arrival Arrival

	// Bursts temporarily multiply the rate of an open loop. They must be in chronological order and must not overlap.
	Bursts []Burst

	// Patience is the longest time that an open loop lets an operation wait to be sent. After that, the operation is
	// dropped and counted in Result.Expired, like a user who gives up. Targets should use the same timeout for replies.
	// If Patience is zero, operations wait until the end of the run.
	Patience time.Duration

	// Warmup is how long the load runs before measurement starts. Duration is how long measurement lasts; the default
	// is 10 s unless Ops is set.
	Warmup   time.Duration
	Duration time.Duration

	// Settle, if set, extends the warm-up by up to this long, until the throughput is steady. If the throughput never
	// becomes steady, measurement starts anyway and Result.Unsettled is set. Settle requires a single generator process
	// and a load that is limited by Duration.
	Settle time.Duration

	// Ops, if set, ends the load after this many measured operations. If Duration is also set, the load ends at
	// whichever limit it reaches first.
	Ops uint64

	// Values generates the values of puts or, for Null, the commands themselves. Values.Seed is overwritten with Seed.
	Values   Values
	Keys     int      // number of keys, default 100,000; KV only
	Dist     Dist     // key distribution
	Reads    float64  // fraction of operations that are reads, from 0 to 1; KV only
	ReadMode ReadMode // how reads are served
	SM       SM
	API      API

	hiddenPlan

	// Workload, if set, supplies the operations instead of Values, Keys, Dist and Reads. SM must be Null, because the
	// ledger can only count its commands. Run calls only its Next and Check.
	Workload *workload.Workload `json:"-"`
	// YCSB, if set, is one of YCSBNames. That workload decides Dist and Reads, and needs a store that Fill has filled.
	YCSB string

	// Places, if set, lists the nodes beside which the clients are placed, in turn. See Result.Classes.
	Places []int

	// Seed determines every random choice of the load: keys, values, which operations are reads, and arrival times. It
	// does not make the timing reproducible. Client w uses rand.NewPCG(Seed, w).
	Seed uint64

	// Part selects the clients that this process drives when several processes generate the load (see Gather). Apart
	// from Part, all processes must use the same Config, including Begin, the time at which the load starts.
	Part  Part
	Begin time.Time

	// Pulse, if set, is called with the statistics of each interval, including warm-up intervals. Unlike Progress, it
	// gets them in a form that another process can merge (see Gather). It is called from a single goroutine.
	Pulse func(*Pulse) `json:"-"`

	// Series distinguishes successive loads that use the same seed on the same cluster. Number them from 0. Each number
	// gives different commands, so every written value stays unique and the loads' ledgers can be merged.
	Series int
	// From is the previous load's Result.Reached. Without it, a workload would create the same keys again.
	From Position

	// Blocks is the maximum number of blocks (batches of commands) that a client has in flight, and may be at most 128.
	//
	// A closed loop splits its Inflight operations into this many blocks, 4 by default. An open loop puts whichever
	// operations are due into one block, and waits when it reaches either Blocks or Inflight. Its default is 64.
	Blocks int

	// BlockCommands is the maximum number of commands in a block; the default is 4096.
	BlockCommands int

	// Workers is the number of goroutines that drive the clients. It defaults to GOMAXPROCS and is capped at Clients.
	Workers int

	// Interval is the length of each entry in Result.Intervals. The default is 100 ms or Duration/600, whichever is
	// longer.
	Interval time.Duration

	// Heatmap makes the load record Result.Heatmap.
	Heatmap bool

	// Drain is how long Run waits for outcomes after issuing the last operation; the default is 10 s. Run then closes
	// the targets that still have operations in flight.
	Drain time.Duration

	// BacklogMax is the backlog above which an open loop is reported as saturated. The backlog is the number of
	// operations that are due but have no outcome yet, whether or not they were sent. The default is 30 seconds' worth
	// of Rate, but at least 10,000. Exceeding it does not stop the load or drop operations.
	BacklogMax uint64

	// Progress, if set, is called at the end of each interval, including warm-up intervals. It is called from a single
	// goroutine.
	Progress func(Interval) `json:"-"`

	// Started, if set, is called once from Run's goroutine with the time at which measurement starts. All times in the
	// Result are relative to that time.
	//
	// The call happens when the load starts or, with Settle, as soon as the end of the warm-up is known. If there is a
	// warm-up, the reported time is therefore still in the future.
	Started func(measuring time.Time) `json:"-"`

	// History, if set, records every request that may have had an effect. Its times are relative to the end of the
	// warm-up. The caller must close History after Run returns.
	//
	// For KV, History also records the arguments and results of operations, but only for a sample of HistoryKeys keys.
	// The sample consists of the first keys that the clients pick, so it includes the popular ones. If HistoryKeys is
	// at least Keys, every key is sampled.
	History     *history.Writer `json:"-"`
	HistoryKeys int

	// Abort, if set, ends Run immediately when it is closed. Operations in flight are counted as unknown.
	Abort <-chan struct{} `json:"-"`

	timers bool // use Go timers instead of kernel timers, for tests in virtual time
}

// Burst is a period of the measurement window during which the rate is multiplied.
type Burst struct {
	At     time.Duration // relative to the start of measurement
	For    time.Duration
	Factor float64 // multiplier for Config.Rate
}

const (
	// KeysMax is the maximum for Config.Keys. The ledger of a KV load takes 24 bytes per key, or 384 MiB at this limit.
	KeysMax = 1 << 24

	inflightMax = 1 << 22
	// blocksMax limits the blocks that a client has in flight. A server remembers a limited number of blocks per
	// session. Only half of those may be in flight, because the other half is needed for completed blocks whose replies
	// the client has not acknowledged yet.
	blocksMax  = wire.SessionBlocksMax / 2
	queriesMax = 1 << 10
	// listsMax is the number of query lists that the client library sends at a time. It queues the others.
	listsMax = 16
)

// withDefaults returns c with its zero fields set to their defaults.
func (c Config) withDefaults() Config {
	c.Clients = cmp.Or(c.Clients, 4)
	c.Inflight = cmp.Or(c.Inflight, 1024)
	if c.Duration == 0 && c.Ops == 0 {
		c.Duration = 10 * time.Second
	}
	c.Keys = cmp.Or(c.Keys, 100_000)
	c.BlockCommands = cmp.Or(c.BlockCommands, 4096)
	if c.Blocks == 0 {
		c.Blocks = 4
		if c.Rate > 0 {
			c.Blocks = 64
		}
	}
	c.Interval = cmp.Or(c.Interval, max(100*time.Millisecond, (c.Duration/600).Round(100*time.Millisecond)))
	c.Drain = cmp.Or(c.Drain, 10*time.Second)
	c.BacklogMax = cmp.Or(c.BacklogMax, uint64(max(30*c.Rate, 10_000)))
	c.Values.Seed = c.Seed
	if c.YCSB != "" {
		c.UseYCSB(c.YCSB)
	}
	return c
}

// Validate returns an error that lists every invalid setting, each with its flag name and a remedy. Run calls it.
func (c Config) Validate() error {
	c = c.withDefaults()
	var errs []error
	check := func(ok bool, flag string, given any, want string, args ...any) {
		if !ok {
			errs = append(errs, wrong(flag, given, want, args...))
		}
	}
	check(c.Clients >= 1 && c.Clients <= ClientsMax, "clients", c.Clients, "want 1 to %d", ClientsMax)
	check(c.Groups >= 0 && c.Groups <= engine.GroupsMax, "groups", c.Groups, "want 1 to %d", engine.GroupsMax)
	check(c.Groups <= 1 || c.Clients*c.Groups <= ClientsMax, "clients", c.Clients,
		"each client needs a session in each of the %d groups, and the limit is %d sessions: want 1 to %d", c.Groups,
		ClientsMax, ClientsMax/max(c.Groups, 1))
	check(c.Inflight >= 1 && c.Inflight <= inflightMax, "inflight", c.Inflight, "want 1 to %d operations per client",
		inflightMax)
	check(c.Rate >= 0 && c.Rate <= 1e9 && !math.IsNaN(c.Rate), "rate", c.Rate,
		"want operations per second, or 0 for a closed loop")
	check(len(c.Bursts) == 0 || c.Rate > 0, "rate", c.Rate, "bursts need an open loop: give a rate above 0")
	for i, b := range c.Bursts {
		apart := i == 0 || b.At >= c.Bursts[i-1].At+c.Bursts[i-1].For
		check(b.At >= 0 && b.For > 0 && apart && b.Factor > 0 && b.Factor <= 1000, "burst", b,
			"want bursts in chronological order that do not overlap, each with a factor above 0 and at most 1000")
	}
	check(c.Settle >= 0, "settle", c.Settle, "want a duration such as 20s, or 0")
	check(c.Settle == 0 || c.Ops == 0 && len(c.Bursts) == 0 && c.Part.Clients == 0, "settle", c.Settle,
		"it needs --duration and cannot be combined with --ops, bursts or --generators")
	check(c.Patience >= 0, "patience", c.Patience, "want a duration such as 1s, or 0 for no limit")
	check(c.Warmup >= 0, "warmup", c.Warmup, "want a duration such as 2s, or 0")
	check(c.Duration >= 0, "duration", c.Duration, "want a duration such as 10s")
	check(c.Keys >= 1 && c.Keys <= KeysMax, "keys", c.Keys,
		"want 1 to %d: the record of acknowledged writes takes memory per key", KeysMax)
	plan := c.plan()
	check(len(plan.KeyPrefix)+KeySize <= keyBytesMax, "", plan.KeyPrefix,
		"BUG: the keys' prefix has more than %d bytes", keyBytesMax-KeySize)
	check(plan.PurgedVersions == nil || len(plan.PurgedVersions) >= max(c.Groups, 1), "", plan.PurgedVersions,
		"BUG: a group has no purged version")
	check(c.Reads >= 0 && c.Reads <= 1, "reads", c.Reads, "want a share from 0 (writes only) to 1 (reads only)")
	check(c.Reads == 0 || c.SM == KV, "reads", c.Reads,
		"the null state machine has nothing to read: add --sm kv or leave out --reads")
	check(c.HistoryKeys >= 0, "history-keys", c.HistoryKeys, "want a number of keys, or 0")
	check(c.Values.Ratio >= 0 && c.Values.Ratio <= 1, "value-ratio", c.Values.Ratio,
		"want the incompressible fraction of a value, above 0 and at most 1")
	size := c.Values.Sizes.Max()
	check(size >= 1 && size <= valueBytesMax, "value-size", size, "a value has 1 to %d bytes", valueBytesMax)
	check(c.Blocks >= 1 && c.Blocks <= blocksMax, "blocks", c.Blocks, "want 1 to %d blocks per client", blocksMax)
	check(c.BlockCommands >= 1 && c.BlockCommands <= wire.BlockCommandsMax, "block-commands", c.BlockCommands,
		"want 1 to %d", wire.BlockCommandsMax)
	check(c.Interval >= time.Millisecond, "interval", c.Interval, "want at least 1ms")
	check(c.Drain > 0, "drain", c.Drain, "want a duration such as 10s")
	check(c.Part.First >= 0 && c.Part.First+c.Own() <= c.Clients, "generators", c.Part,
		"the part selects clients outside the %d configured", c.Clients)
	check(c.Part.KeyShares <= c.Keys || c.SM != KV, "keys", c.Keys, "each of the %d generators needs a key of its own",
		c.Part.KeyShares)
	check(c.Series >= 0 && c.Series < seriesMax, "series", c.Series, "want 0 to %d", seriesMax-1)
	check(c.Workers >= 0, "workers", c.Workers, "want a number of goroutines, or 0 for one per core")
	errs = append(errs, c.checkConflict(), c.checkWorkload())
	return errors.Join(errs...)
}

// blockSize returns the maximum number of commands in one block. A closed loop splits Inflight into equal parts and
// never makes a larger block. Without that cap, completions that arrive together would merge into ever larger blocks
// until only one block was in flight, leaving the server's pipeline idle.
func (c *Config) blockSize() int {
	if c.Rate > 0 {
		return min(c.BlockCommands, c.Inflight)
	}
	return min((c.Inflight+c.Blocks-1)/c.Blocks, c.BlockCommands)
}

// minRefill returns how many operations must complete before a closed-loop client sends new ones.
//
// A client's batch may be split into pieces that complete separately: one per group, or one for commands and one for
// queries. If the client replaced each piece immediately, the smaller batch would be split again, and blocks would keep
// shrinking until each held a single command.
func (c *Config) minRefill() int {
	switch {
	case c.Groups > 1:
		return c.blockSize()
	case c.queries() && !c.Conflict.On && c.API != APICall:
		return (c.blockSize() + 1) / 2
	}
	return 1
}

// mayRead reports whether the load may have reads.
func (c *Config) mayRead() bool { return c.Reads > 0 || c.Workload != nil }

// queries reports whether the load sends reads as queries rather than as log commands.
func (c *Config) queries() bool { return c.mayRead() && c.ReadMode != ReadLog }

// blockLimit returns the number of blocks that a client may have in flight. This is normally Blocks, with these
// exceptions:
//
//   - A closed loop gets more if its Inflight commands would not fit into that many blocks.
//   - A closed loop also gets more if some operations are queries, because each block then holds fewer commands.
//   - With several groups the limit is Inflight, so that a group without a leader cannot use up the blocks and stall
//     the other groups.
//   - The limit is also Inflight for a workload's closed loop, whose shares of queries and of large commands are unknown.
func (c *Config) blockLimit() int {
	if c.Groups > 1 || c.Rate == 0 && (c.Workload != nil || c.YCSB != "") {
		return c.Inflight
	}
	if c.Rate > 0 {
		return c.Blocks
	}
	perBlock := max(wire.BlockBytesMax/(c.Values.Sizes.Max()+32), 1)
	perBlock = min(perBlock, c.blockSize())
	limit := min(max(c.Blocks, (c.Inflight+perBlock-1)/perBlock), blocksMax)
	if c.queries() {
		limit = int(min(float64(limit)/max(1-c.Reads, 0.01), blocksMax))
	}
	return limit
}
