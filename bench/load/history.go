package load

import (
	"slices"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
)

// historyRecorder records one worker's calls in the run's history. A nil historyRecorder records nothing.
type historyRecorder struct {
	run    *run
	buffer *history.Buffer
	sample *sample
	call   history.Call
}

func newHistoryRecorder(r *run) *historyRecorder {
	if r.config.History == nil {
		return nil
	}
	return &historyRecorder{run: r, buffer: r.config.History.NewBuffer(), sample: r.sample}
}

// sample is a bit set of the keys whose operations are recorded with their arguments and results.
type sample struct {
	keys []uint64
	// some is a 2 KB filter in front of the much larger bitmap keys, and fits in the CPU cache. Word j of some is the
	// OR of every 256th word of keys, starting at word j. If a key's bit is clear in some, the key is not in the
	// sample, so most lookups never read the bitmap.
	some [256]uint64
}

func (s *sample) has(key uint32) bool {
	return s.some[uint8(key>>6)]>>(key&63)&1 == 1 && int(key>>6) < len(s.keys) && s.keys[key>>6]>>(key&63)&1 == 1
}

// add adds up to 64 keys to the sample, by ORing the mask keys into the given word of the bit set.
func (s *sample) add(word int, keys uint64) {
	s.keys[word] |= keys
	s.some[uint8(word)] |= keys
}

// sampleClients is the maximum number of clients that newSample simulates to find out which keys will be used first.
const sampleClients = 16

// newSample picks the keys whose operations the history records with arguments and results. It generates the opening
// commands of a few clients in advance and takes their keys.
func newSample(c *Config) *sample {
	if c.History == nil || c.SM != KV {
		return nil
	}
	s := &sample{keys: make([]uint64, (c.Keys+63)/64)}
	if c.HistoryKeys >= c.Keys {
		for i := range s.keys {
			s.add(i, ^uint64(0))
		}
		return s
	}
	var first []commands
	w := c.newWorkload()
	for i := range min(c.Clients, sampleClients) {
		first = append(first, newCommands(c, i))
		first[i].follow(w, c.From)
	}
	// Limit the attempts, because a skewed distribution may take too long to produce enough distinct keys.
	for n, tries := 0, 0; n < c.HistoryKeys && tries < 64*c.HistoryKeys; tries++ {
		g := &first[tries%len(first)]
		if g.next() && g.key < g.keyCount && !s.has(g.key) {
			s.add(int(g.key>>6), 1<<(g.key&63))
			n++
		}
	}
	return s
}

// wants reports whether the current command should be recorded with its argument and result.
func (s *historyRecorder) wants(g *commands) bool {
	return s != nil && s.sample != nil && s.sample.has(g.key) && s.run.config.History.Sampling()
}

// op returns the current command as a history operation. at is the command's index in its submission.
func (g *commands) op(at int) history.Op {
	o := history.Op{At: uint32(at), Kind: kv.OpGet, Key: uint64(g.key)}
	if !g.read {
		o.Kind, o.Arg = kv.OpPut, history.ValueOf(writtenValue(g.bytes))
	}
	return o
}

// record adds a completed submission to the history. It skips submissions that certainly had no effect, and queries
// that returned no result for a sampled key.
func (s *historyRecorder) record(f *submission) {
	if s == nil || f.outcome == Failed || f.query && (f.outcome != Done || !f.hasResults) {
		return
	}
	if f.refused > 0 {
		f.ops = slices.DeleteFunc(f.ops, func(o history.Op) bool { return o.Status == kv.StatusQuota })
	}
	c := &s.call
	s.begin(f)
	c.Return = f.done - s.run.origin
	c.Session, c.First = f.session, f.first
	if c.Unknown = f.outcome != Done || len(f.ops) > 0 && !f.hasResults; !c.Unknown {
		c.Slot, c.Index = f.place>>16, uint32(f.place&0xffff)
	}
	if f.query {
		c.Kind = history.Query
		if s.run.config.ReadMode == ReadStale {
			c.Kind = history.Stale
		}
	}
	s.buffer.Add(c)
}

// abandoned records a submission that was still in flight when the run ended. Its outcome is unknown.
func (s *historyRecorder) abandoned(f *submission, now int64) {
	if s == nil || f.query {
		return
	}
	s.begin(f)
	s.call.Unknown, s.call.Return = true, now-s.run.origin
	s.buffer.Add(&s.call)
}

func (s *historyRecorder) begin(f *submission) {
	s.call = history.Call{
		Client: uint32(f.driver.number), Invoke: f.sent - s.run.origin, Count: uint32(f.count),
		Stamp: uint64(f.stamp), Reads: uint32(f.reads), Ops: f.ops,
	}
	if s.run.config.Groups > 1 {
		s.call.Group = f.group
	}
}

func (s *historyRecorder) flush() {
	if s != nil {
		s.buffer.Flush()
	}
}
