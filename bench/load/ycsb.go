package load

import (
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/workload"
)

// This file has the core workloads of the Yahoo! Cloud Serving Benchmark (Cooper et al., SoCC 2010).

// These are the names of its operations.
const (
	ycsbRead   = "read"
	ycsbUpdate = "update"
	ycsbInsert = "insert"
	ycsbScan   = "scan"
	ycsbModify = "read-modify-write"
)

// ycsbMix is a workload's share of reads, and its two kinds of operations.
type ycsbMix struct {
	reads       float64
	read, write string
}

var ycsbMixes = map[string]ycsbMix{
	"ycsb-a": {0.5, ycsbRead, ycsbUpdate},
	"ycsb-b": {0.95, ycsbRead, ycsbUpdate},
	"ycsb-c": {1, ycsbRead, ycsbUpdate},
	"ycsb-d": {0.95, ycsbRead, ycsbInsert},
	"ycsb-e": {0.95, ycsbScan, ycsbInsert},
	"ycsb-f": {0.5, ycsbRead, ycsbModify},
}

// YCSBNames lists the values of Config.YCSB.
var YCSBNames = []string{"ycsb-a", "ycsb-b", "ycsb-c", "ycsb-d", "ycsb-e", "ycsb-f"}

// ycsbScanMax is the most records that a scan reads.
const ycsbScanMax = 100

// ycsbRanks is the number of ranks that YCSB's scrambled Zipfian distribution hashes onto the keys, however few those
// are. The first rank gets 3.8% of the operations.
const ycsbRanks = 10_000_000_000

// readsLatest reports whether the newest keys are the most popular.
func (m ycsbMix) readsLatest() bool { return m.read == ycsbRead && m.write == ycsbInsert }

// UseYCSB sets c.YCSB, and the fields that follow from it.
func (c *Config) UseYCSB(name string) {
	c.YCSB = name
	c.Reads = ycsbMixes[name].reads
	c.Dist = Zipf(thetaDefault)
}

// Inserts reports whether the load writes keys beyond Keys.
func (c *Config) Inserts() bool { return ycsbMixes[c.YCSB].write == ycsbInsert }

// Scans reports whether the load sends the queries of kv.AppendQueryLive.
func (c *Config) Scans() bool { return ycsbMixes[c.YCSB].read == ycsbScan }

// checkWorkload returns an error if the workload does not fit the other settings.
func (c *Config) checkWorkload() error {
	_, known := ycsbMixes[c.YCSB]
	switch {
	case c.Workload == nil && c.YCSB == "":
	case c.ReadMode == ReadLog:
		return wrong("read-mode", c.ReadMode, "a workload's reads are queries: use quorum, lease or stale")
	case c.Workload != nil && (c.SM != Null || c.YCSB != "" || c.Workload.Next == nil):
		return wrong("workload", "", "Config.Workload needs a Next function, the SM Null, and no YCSB")
	case c.Workload != nil:
	case !known || c.SM != KV:
		return wrong("workload", c.YCSB, "want ycsb-a to ycsb-f, with --sm kv")
	case c.Scans() && c.Groups > 1:
		return wrong("workload", c.YCSB, "a scan needs all keys in one group, and the cluster has %d", c.Groups)
	case c.Inserts() && c.Keys > KeysMax/2:
		return wrong("keys", c.Keys, "%s needs space for its inserts: want at most %d", c.YCSB, KeysMax/2)
	case c.Inserts() && c.Part.KeyShares > 1:
		return wrong("workload", c.YCSB, "with another system or --load-hosts, it needs a single generator")
	}
	return nil
}

// ycsb is the state of a workload in one process. An operation's tag holds its key, and above that a scan's length.
type ycsb struct {
	ycsbMix
	config  *Config
	ranks   zipf
	inserts []uint64    // by client
	rngs    []*rand.PCG // by client, for ranks

	mu     sync.Mutex
	latest []uint32 // the inserted keys, in the order of their acknowledgements
}

func newYCSB(c *Config) *workload.Workload {
	y := &ycsb{ycsbMix: ycsbMixes[c.YCSB], config: c, ranks: newZipf(ycsbRanks, thetaDefault),
		inserts: make([]uint64, c.Clients), rngs: make([]*rand.PCG, c.Clients)}
	if y.readsLatest() {
		y.ranks = newZipf(uint64(c.Keys), thetaDefault)
	}
	return &workload.Workload{Next: y.next, Check: y.check}
}

func (y *ycsb) next(c *workload.Client, op *workload.Op) {
	op.Name = y.write
	if c.Rand.Float64() < y.reads {
		op.Name = y.read
	}
	key := y.pick(c, op.Name)
	op.Group = y.config.keyspace().groupOf(key, c.Groups)
	op.Tag = uint64(key)
	switch op.Name {
	case ycsbScan:
		y.setScan(op, key, 1+c.Rand.IntN(ycsbScanMax))
	case ycsbRead, ycsbModify:
		op.Read = true
		op.Request = y.config.keyspace().appendRead(op.Request, key, false)
	default:
		y.setPut(op)
	}
}

// pick returns the key for an operation.
func (y *ycsb) pick(c *workload.Client, name string) uint32 {
	keys := uint64(y.config.Keys)
	if name == ycsbInsert {
		n := (y.config.From.Inserts+y.inserts[c.Number])*uint64(y.config.Clients) + uint64(c.Number)
		y.inserts[c.Number]++
		if limit := y.config.plan().InsertsMax; limit > 0 {
			n %= limit
		}
		return uint32(keys + n%(KeysMax-keys))
	}
	if y.rngs[c.Number] == nil {
		y.rngs[c.Number] = rand.NewPCG(c.Rand.Uint64(), 0)
	}
	rank := y.ranks.next(y.rngs[c.Number])
	if y.readsLatest() {
		y.mu.Lock()
		defer y.mu.Unlock()
		inserted := uint64(len(y.latest))
		if rank < inserted {
			return y.latest[inserted-1-rank]
		}
		return uint32(keys - 1 - (rank - inserted))
	}
	return y.config.Part.ownKey(uint32(mix(rank+1)%keys), uint32(keys))
}

func (y *ycsb) setPut(op *workload.Op) {
	var buffer [keyBytesMax]byte
	op.Read = false
	op.Request = kv.AppendPut(op.Request[:0], y.config.keyspace().name(&buffer, uint32(op.Tag)), nil)
}

func (y *ycsb) setScan(op *workload.Op, from uint32, records int) {
	var buffer [keyBytesMax]byte
	name := y.config.keyspace().name(&buffer, from)
	op.Read = true
	op.Tag = uint64(records)<<32 | uint64(from)
	op.Request = kv.AppendQueryLive(op.Request[:0], name[:len(y.config.plan().KeyPrefix)+1], name, records, 0)
}

// check continues the operations that have several steps. The audit and the history check the gets and the puts.
func (y *ycsb) check(op *workload.Op, result []byte) error {
	switch {
	case op.Name == ycsbScan:
		return y.checkScan(op, result)
	case op.Name == ycsbModify && op.Read:
		y.setPut(op)
		op.Again = true
	case op.Name == ycsbInsert && y.readsLatest():
		y.mu.Lock()
		defer y.mu.Unlock()
		y.latest = append(y.latest, uint32(op.Tag))
		if n := len(y.latest); n > 2*y.config.Keys { // older ones have no rank
			y.latest = append(y.latest[:0], y.latest[n-y.config.Keys:]...)
		}
	}
	return nil
}

// checkScan checks that a page is in order, and lacks no key that filled the store. It asks for the next page if needed.
func (y *ycsb) checkScan(op *workload.Op, result []byte) error {
	page, err := kv.DecodeRangePage(result)
	if err != nil {
		return err
	}
	next, left := uint32(op.Tag), int(op.Tag>>32)-len(page.Rows)
	required := func() bool { return next < uint32(y.config.Keys) && y.config.ReadMode != ReadStale }
	for _, row := range page.Rows {
		key, ours := y.config.keyspace().parse(row.Key)
		if !ours { // a running cluster may hold other keys
			continue
		}
		if key < next || key > next && required() {
			return fmt.Errorf("the scan returned key %d where key %d was due", key, next)
		}
		next = key + 1
	}
	switch {
	case left < 0:
		return fmt.Errorf("the scan returned %d records too many", -left)
	case left > 0 && page.More:
		y.setScan(op, next, left)
		op.Again = true
	case left > 0 && required():
		return fmt.Errorf("the scan ended before key %d", next)
	}
	return nil
}
