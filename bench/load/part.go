package load

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/paxbench/paxbench/wire"
)

// This file lets several processes generate one load. Each process drives a Part of the clients on a common clock. It
// reports Pulses while it runs and a Share at the end. Gather combines them into the Result that a single process would
// have produced. It merges histograms bucket by bucket and never averages percentiles.

// Part selects the clients numbered First through First+Clients-1, out of Config.Clients. The zero value selects all
// clients.
type Part struct {
	First, Clients int
	// If KeyShares is above 1, the clients use only the keys whose number is KeyShare modulo KeyShares.
	KeyShare, KeyShares int
}

// ownKey returns the nearest key of the part's share, which keeps a distribution's shape.
func (p *Part) ownKey(key, keys uint32) uint32 {
	if shares := uint32(p.KeyShares); shares > 1 {
		key += uint32(p.KeyShare) - key%shares
		if key >= keys {
			key -= shares
		}
	}
	return key
}

// Own returns the number of clients that this process drives.
func (c *Config) Own() int {
	if c.Part.Clients > 0 {
		return c.Part.Clients
	}
	return c.Clients
}

// Targets returns the number of targets that this process needs: one per client and group.
func (c *Config) Targets() int { return c.Own() * max(c.Groups, 1) }

// Parts divides the clients among n processes. It returns fewer than n parts if there are fewer than n clients.
func (c Config) Parts(n int) []Part {
	c = c.withDefaults()
	n = min(max(n, 1), c.Clients)
	parts := make([]Part, n)
	first := 0
	for i := range parts {
		own := int(share(uint64(c.Clients), n, i))
		parts[i] = Part{First: first, Clients: own}
		first += own
	}
	return parts
}

// Packed is a losslessly compressed histogram. An empty value represents a nil histogram.
type Packed []byte

// Pack compresses a histogram.
func Pack(h *hdrhistogram.Histogram) Packed {
	if h == nil {
		return nil
	}
	b, err := h.EncodeV2()
	if err != nil {
		panic("BUG: load: histogram: " + err.Error())
	}
	return b
}

// unpackInto decodes p and adds its samples to h.
func (p Packed) unpackInto(h *hdrhistogram.Histogram) error {
	if len(p) == 0 {
		return nil
	}
	from, err := hdrhistogram.Decode(p)
	if err != nil {
		return fmt.Errorf("load: histogram of a generator: %w", err)
	}
	if dropped := h.Merge(from); dropped != 0 {
		return fmt.Errorf("load: histogram of a generator: %d samples out of range", dropped)
	}
	return nil
}

// Pulse holds one generator process's statistics for one interval, when several processes generate the load.
type Pulse struct {
	Interval Interval
	Backlog  uint64
	Response Packed
}

// Share is the Result of one of several generator processes, in a form that can be sent to the process that combines
// them. It omits the per-interval statistics, which are sent earlier as Pulse values.
type Share struct {
	Partial  bool
	Window   time.Duration
	Ops      uint64
	Drained  uint64
	Failed   uint64
	Unknown  uint64
	Unsent   uint64
	Expired  uint64
	OutRange uint64
	Refused  uint64
	Lookups  Lookups

	WarmupUnanswered uint64

	Response, Service, Lag, Reads, Writes, OwnLag Packed

	Timeline    Timeline
	Streams     []Stream
	Heatmap     *Heatmap
	Classes     map[Class]Packed
	ClassFailed map[Class]uint64
	Ledger      []byte
	Outstanding float64
	BacklogPeak uint64
	BacklogEnd  uint64
	Reached     Position
	Errors      []ErrorCount
	CPU         time.Duration // CPU time that the process used during the window
	Cores       int           // number of cores that the process may use
}

// Share converts r to a form that can be sent to another process and combined with other results (see Gather). cpu is
// the CPU time that this process used during measurement, and cores is the number of cores that it may use.
func (r *Result) Share(cpu time.Duration, cores int) (*Share, error) {
	ledger, err := r.Ledger.pack()
	if err != nil {
		return nil, err
	}
	return &Share{
		Partial: r.Partial, Window: r.Window, Ops: r.Ops, Failed: r.Failed, Unknown: r.Unknown, Unsent: r.Unsent,
		Expired: r.Expired, Drained: r.Drained, WarmupUnanswered: r.WarmupUnanswered,
		OutRange: r.OutOfRange, Refused: r.Refused,
		Response: Pack(r.Response), Service: Pack(r.Service), Lag: Pack(r.Lag), Reads: Pack(r.Reads),
		Writes: Pack(r.Writes), OwnLag: Pack(r.OwnLag), Lookups: r.Lookups,
		Timeline: *r.Timeline, Ledger: ledger, Outstanding: r.OutstandingMean, BacklogPeak: r.BacklogPeak,
		BacklogEnd: r.BacklogEnd, Streams: r.Streams, Heatmap: r.Heatmap, Classes: r.Classes.pack(), Reached: r.Reached,
		ClassFailed: r.FailedByClass,
		Errors:      r.Errors, CPU: cpu, Cores: cores,
	}, nil
}

// Generator holds the statistics of one of several generator processes.
type Generator struct {
	Clients int
	Ops     uint64
	CPU     time.Duration // CPU time used during the window
	Cores   int           // number of cores that the process could use
	OwnLag  int64         // p99 of the delay that the process itself added to operations, in nanoseconds
}

// Gather combines the reports of several generator processes into one Result. It is not safe for concurrent use.
type Gather struct {
	config Config
	parts  []Part
	open   []gathered // intervals that not every process has reported yet, sorted by start time
	out    *Result

	stretches stretches
	peak      uint64 // the largest total backlog so far
}

type gathered struct {
	interval Interval
	backlog  uint64
	response *hdrhistogram.Histogram
	reported int64 // the total length of the reports so far
}

// NewGather returns a Gather for the given parts. It calls c.Progress for each interval once all parts have reported
// it.
func NewGather(c Config, parts []Part, started time.Time) *Gather {
	c = c.withDefaults()
	return &Gather{
		config: c, parts: parts,
		out: &Result{
			Config: c, Started: started, Response: NewHistogram(), Service: NewHistogram(), Lag: NewHistogram(),
			Reads: NewHistogram(), Writes: NewHistogram(), OwnLag: NewHistogram(), Classes: Classes{},
			FailedByClass: map[Class]uint64{},
		},
	}
}

// Pulse adds one generator process's report for an interval. Each process's reports must arrive in order.
//
// A late process reports one long interval in place of several. The other processes' intervals in that period are then
// combined too, because it is unknown to which of them its operations belong.
func (g *Gather) Pulse(p *Pulse) error {
	o := gathered{p.Interval, p.Backlog, NewHistogram(), p.Interval.Length}
	if err := p.Response.unpackInto(o.response); err != nil {
		return err
	}
	from := sort.Search(len(g.open), func(i int) bool { return g.open[i].interval.end() > p.Interval.Start })
	to := from
	for ; to < len(g.open) && g.open[to].interval.Start < p.Interval.end(); to++ {
		o.add(&g.open[to])
	}
	g.open = slices.Replace(g.open, from, to, o)
	for len(g.open) > 0 && g.open[0].reported == int64(len(g.parts))*g.open[0].interval.Length {
		g.endInterval()
	}
	return nil
}

func (i *Interval) end() int64 { return i.Start + i.Length }

// add extends o by an interval that overlaps it.
func (o *gathered) add(other *gathered) {
	a, b := &o.interval, &other.interval
	if b.end() > a.end() { // these figures are snapshots, and only those from the end count
		a.Outstanding, a.Waiting, o.backlog = 0, 0, 0
	}
	if b.end() >= a.end() {
		a.Outstanding, a.Waiting, o.backlog = a.Outstanding+b.Outstanding, a.Waiting+b.Waiting, o.backlog+other.backlog
	}
	start, end := min(a.Start, b.Start), max(a.end(), b.end())
	a.Start, a.Length, o.reported = start, end-start, o.reported+other.reported
	a.Ops, a.Failed, a.Unknown = a.Ops+b.Ops, a.Failed+b.Failed, a.Unknown+b.Unknown
	a.LateWarmupOps += b.LateWarmupOps
	merge(o.response, other.response)
}

// endInterval finalizes the earliest open interval.
func (g *Gather) endInterval() {
	o := g.open[0]
	g.open = g.open[1:]
	i := o.interval
	i.describe(o.response)
	g.peak = max(g.peak, o.backlog)
	if i.Start >= 0 {
		g.out.Intervals = append(g.out.Intervals, i)
		g.stretches.add(i, o.response)
	}
	g.config.report(i, o.response)
}

// End returns the combined result. shares must hold one Share for each part, in the order of the parts.
func (g *Gather) End(shares []*Share) (*Result, error) {
	for len(g.open) > 0 { // a process that finished early never reports the last intervals
		g.endInterval()
	}
	out := g.out
	errs := map[string]uint64{}
	for i, s := range shares {
		if err := g.add(i, s); err != nil {
			return nil, err
		}
		for _, e := range s.Errors {
			errs[e.Text] += e.Count
		}
	}
	out.Errors = sortErrors(errs)
	out.Stretches, out.BacklogPeak = g.stretches.done, max(g.peak, out.BacklogEnd)
	if out.Window > 0 {
		out.OpsPerSecond = float64(out.Ops) / out.Window.Seconds()
	}
	return out, nil
}

func (g *Gather) add(i int, s *Share) error {
	out := g.out
	out.Partial = out.Partial || s.Partial
	out.Window = max(out.Window, s.Window)
	out.Ops, out.Failed, out.Unknown, out.Unsent, out.Expired = out.Ops+s.Ops, out.Failed+s.Failed,
		out.Unknown+s.Unknown, out.Unsent+s.Unsent, out.Expired+s.Expired
	out.OutOfRange, out.Refused = out.OutOfRange+s.OutRange, out.Refused+s.Refused
	out.Drained += s.Drained
	out.WarmupUnanswered += s.WarmupUnanswered
	out.Lookups.add(s.Lookups)
	out.Reached.advance(s.Reached)
	out.Streams = mergeStreams(out.Streams, s.Streams, 0)
	out.Heatmap = out.Heatmap.merged(s.Heatmap)
	out.OutstandingMean, out.BacklogEnd = out.OutstandingMean+s.Outstanding, out.BacklogEnd+s.BacklogEnd
	own := NewHistogram()
	if err := cmp.Or(s.Response.unpackInto(out.Response), s.Service.unpackInto(out.Service), s.Lag.unpackInto(out.Lag),
		s.Reads.unpackInto(out.Reads), s.Writes.unpackInto(out.Writes), s.OwnLag.unpackInto(own)); err != nil {
		return err
	}
	merge(out.OwnLag, own)
	for class, p := range s.Classes {
		out.FailedByClass[out.Classes.admit(class)] += s.ClassFailed[class]
		if err := p.unpackInto(out.Classes.of(class)); err != nil {
			return err
		}
	}
	out.Generators = append(out.Generators, Generator{Clients: g.parts[i].Clients, Ops: s.Ops, CPU: s.CPU,
		Cores: s.Cores, OwnLag: own.ValueAtQuantile(99)})
	if out.Timeline == nil || len(out.Timeline.Done) == 0 {
		t := s.Timeline
		out.Timeline = &t
	} else {
		out.Timeline.add(&s.Timeline)
	}
	ledger, err := unpackLedger(s.Ledger, &g.config)
	if err != nil {
		return err
	}
	if out.Ledger == nil {
		out.Ledger = ledger
		return nil
	}
	return out.Ledger.Merge(ledger)
}

// add merges o into t. Both must have the same start and bucket width.
func (t *Timeline) add(o *Timeline) {
	for len(t.Done) < len(o.Done) {
		t.Done, t.First = append(t.Done, 0), append(t.First, noSuccess)
	}
	for i := range o.Done {
		t.Done[i] += o.Done[i]
		t.First[i] = min(t.First[i], o.First[i])
	}
}

// packedLedger is the serialized form of a Ledger. It includes only the keys that were written.
type packedLedger struct {
	Acked, Failed, Unknown, Untold, Overflow, Written uint64
	OpenSum                                           int
	Sessions                                          []packedSession
	Keys                                              []packedKey
	Faults, Rejections                                []string
	Rejected                                          uint64
}

type packedSession struct {
	Group          wire.GroupID
	ID, Count, Sum uint64
	Acked, Open    []seqRange
}

type packedKey struct {
	Key   uint32
	Acked uint32
	Place uint64
	Stamp Stamp
	Open  []Stamp
}

func (l *Ledger) pack() ([]byte, error) {
	p := packedLedger{Acked: l.Acked, Failed: l.Failed, Unknown: l.Unknown, Untold: l.Untold, Overflow: l.overflow,
		OpenSum: l.openSum, Faults: l.faults, Written: l.Written, Rejected: l.Rejected, Rejections: l.Rejections}

	for id, s := range l.sessions {
		p.Sessions = append(p.Sessions, packedSession{id.group, id.session, s.count, s.sum, s.acked, s.open})
	}
	for k := range l.keys {
		e, open := &l.keys[k], l.open[uint32(k)]
		if e.acked > 0 || len(open) > 0 {
			p.Keys = append(p.Keys, packedKey{uint32(k), e.acked, e.place, e.stamp, open})
		}
	}
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(&p); err != nil {
		return nil, fmt.Errorf("load: ledger: %w", err)
	}
	return b.Bytes(), nil
}

func unpackLedger(text []byte, c *Config) (*Ledger, error) {
	var p packedLedger
	if err := gob.NewDecoder(bytes.NewReader(text)).Decode(&p); err != nil {
		return nil, fmt.Errorf("load: ledger of a generator: %w", err)
	}
	l := c.newLedger()
	l.Written = p.Written
	l.reject(p.Rejected, p.Rejections...)
	l.Acked, l.Failed, l.Unknown, l.Untold, l.overflow, l.openSum, l.faults = p.Acked, p.Failed, p.Unknown, p.Untold,
		p.Overflow, p.OpenSum, p.Faults

	for _, s := range p.Sessions {
		l.sessions[sessionID{s.Group, s.ID}] = &sessionAccount{count: s.Count, sum: s.Sum, acked: s.Acked,
			open: s.Open}
	}
	for _, k := range p.Keys {
		if c.Inserts() && k.Key < KeysMax {
			l.grow(int(k.Key) + 1)
		}
		if uint64(k.Key) >= uint64(len(l.keys)) {
			return nil, fmt.Errorf("load: ledger of a generator: key %d of %d", k.Key, len(l.keys))
		}
		l.keys[k.Key] = keyAccount{place: k.Place, stamp: k.Stamp, acked: k.Acked}
		if len(k.Open) > 0 {
			l.open[k.Key] = k.Open
		}
	}
	return l, nil
}
