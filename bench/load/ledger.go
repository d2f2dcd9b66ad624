package load

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Ledger is the generator's record of which writes were acknowledged and which may have been executed. An audit
// compares it with the replicas' state.
//
// The ledger is exact, yet its size does not grow with the number of acknowledged writes. For the null state machine it
// stores ranges of sequence numbers: one range per session, plus one for each gap left by an unacknowledged block. For
// KV it stores 24 bytes per key. Only writes with an unknown outcome are listed individually, up to UnknownMax of them.
//
// A Ledger is not safe for concurrent use.
type Ledger struct {
	SM     SM
	Values Values

	// The number of writes with each outcome.
	Acked   uint64 // acknowledged
	Failed  uint64 // certainly not executed
	Unknown uint64 // possibly executed

	// Written is the size in bytes of the acknowledged values. It leaves out the writes of Fill.
	Written uint64

	// Untold counts commands with an unknown outcome for which the target did not report a session. If it is nonzero,
	// an audit of the null state machine can detect losses but not duplicates.
	Untold uint64

	// Rejected counts the results that the workload's Check rejected, and Rejections describes the first few.
	Rejected   uint64
	Rejections []string

	keyCount int // the length of keys before any insert
	keyspace keyspace

	sessions map[sessionID]*sessionAccount // used only for Null
	keys     []keyAccount                  // used only for KV
	open     map[uint32][]Stamp            // for KV, the writes with an unknown outcome, by key
	openSum  int                           // number of entries with an unknown outcome listed so far; see UnknownMax
	overflow uint64                        // unknown writes beyond UnknownMax, which are not listed
	base     map[uint32]uint64             // for KV, each key's version before the run
	resized  map[Stamp]*Values             // for merged loads with other value sizes, by stamp>>seriesBits
	faults   []string                      // errors made by the target, such as acknowledging a command twice

	absentBaseline
}

type absentBaseline = hidden.Field[struct {
	// AbsentVersions, if set, gives the range of versions from which a key without a Baseline may have started. If the
	// store has deleted keys, or was ever compacted, a new key starts above the highest purged version.
	AbsentVersions func(key uint32) (lowest, highest uint64)
	// RestoredVersion, if set, gives the version from which a key's writes count in a restored store; see kv.Stats.Base.
	RestoredVersion func(key uint32) uint64
}]

// sessionID identifies a session. Session numbers are unique only within a group.
type sessionID struct {
	group   wire.GroupID
	session uint64
}

// UnknownMax limits how many unknown outcomes a ledger lists individually. One entry is a write for KV, and a block for
// Null. Beyond the limit the ledger only counts them, and the audit is marked incomplete. The limit is well above the
// number of operations that are typically in flight during a fault.
const UnknownMax = 1 << 20

// seqRange is a range of consecutive sequence numbers.
type seqRange struct{ First, Count uint64 } // exported for gob

func (r seqRange) end() uint64 { return r.First + r.Count }

// sum returns the sum of the sequence numbers, modulo 2^64.
func (r seqRange) sum() uint64 {
	a, b := r.Count, r.Count-1
	if a%2 == 0 {
		a /= 2
	} else {
		b /= 2
	}
	return r.Count*r.First + a*b
}

// sessionAccount is the ledger's entry for one session.
type sessionAccount struct {
	count uint64 // acknowledged
	sum   uint64 // sum of the acknowledged sequence numbers, modulo 2^64
	// acked holds the acknowledged sequence numbers as sorted, disjoint, non-adjacent ranges. There is usually just one
	// range. A gap appears when later blocks are acknowledged while an earlier one is being retried.
	acked []seqRange
	open  []seqRange // one range for each block with an unknown outcome
}

// keyAccount is the ledger's entry for one key. stamp identifies the last acknowledged write to the key, and place is
// the log position of that write's block, encoded as slot<<16 | index.
type keyAccount struct {
	place uint64
	stamp Stamp
	acked uint32
}

// NewLedger returns an empty ledger. keys is the number of keys in a KV load, and is ignored for Null.
func NewLedger(sm SM, values Values, keys int) *Ledger {
	l := &Ledger{SM: sm, Values: values}
	if sm == KV {
		l.keys = make([]keyAccount, keys)
		l.keyCount = keys
		l.open = make(map[uint32][]Stamp)
	} else {
		l.sessions = make(map[sessionID]*sessionAccount)
	}
	return l
}

func (c *Config) newLedger() *Ledger {
	l := NewLedger(c.SM, c.Values, c.Keys)
	l.keyspace = c.keyspace()
	return l
}

// grow makes space for n keys.
func (l *Ledger) grow(n int) {
	for len(l.keys) < n {
		l.keys = append(l.keys, keyAccount{})
	}
}

func (l *Ledger) reject(n uint64, why ...string) {
	const shown = 3
	l.Rejected += n
	l.Rejections = append(l.Rejections, why...)
	l.Rejections = l.Rejections[:min(len(l.Rejections), shown)]
}

// Baseline sets the version that a key had before the run. Use it if the cluster was not empty.
func (l *Ledger) Baseline(key uint32, version uint64) {
	if l.base == nil {
		l.base = make(map[uint32]uint64)
	}
	l.base[key] = version
}

// record adds the outcome of a submission of log commands.
func (l *Ledger) record(f *submission) {
	writes := uint64(f.writes())
	switch f.outcome {
	case Done:
		l.Acked += writes
		if l.SM == Null && len(f.operations) > 0 {
			for _, op := range f.operations {
				l.Written += uint64(len(op.Request))
			}
		} else {
			l.Written += l.Values.total(f.stamp, writes)
		}
		if l.SM == Null {
			l.ackSession(sessionID{f.group, f.session}, seqRange{f.first, writes})
		} else {
			l.ackKeys(f.place, f.stamp, f.keys)
		}
	case Failed:
		l.Failed += writes
	case Unknown:
		l.Unknown += writes
		if l.SM == KV {
			l.openKeys(f.stamp, f.keys)
		} else if f.session == 0 {
			l.Untold += writes
		} else {
			l.openSession(sessionID{f.group, f.session}, seqRange{f.first, writes})
		}
	}
}

func (l *Ledger) session(id sessionID) *sessionAccount {
	s := l.sessions[id]
	if s == nil {
		s = &sessionAccount{}
		l.sessions[id] = s
	}
	return s
}

func (l *Ledger) ackSession(id sessionID, r seqRange) {
	s := l.session(id)
	s.count += r.Count
	s.sum += r.sum()
	if !s.insert(r) {
		l.fault("session %d: sequence numbers %d to %d were acknowledged twice", id.session, r.First, r.end()-1)
	}
}

// insert adds r to the acknowledged ranges. It returns false if r overlaps one of them.
func (s *sessionAccount) insert(r seqRange) bool {
	n := len(s.acked)
	if n > 0 && s.acked[n-1].end() == r.First { // the common case: in order
		s.acked[n-1].Count += r.Count
		return true
	}
	i := sort.Search(n, func(i int) bool { return s.acked[i].First >= r.First })
	if i > 0 && s.acked[i-1].end() > r.First || i < n && s.acked[i].First < r.end() {
		return false
	}
	left := i > 0 && s.acked[i-1].end() == r.First
	right := i < n && s.acked[i].First == r.end()
	switch {
	case left && right:
		s.acked[i-1].Count += r.Count + s.acked[i].Count
		s.acked = slices.Delete(s.acked, i, i+1)
	case left:
		s.acked[i-1].Count += r.Count
	case right:
		s.acked[i].First = r.First
		s.acked[i].Count += r.Count
	default:
		s.acked = slices.Insert(s.acked, i, r)
	}
	return true
}

func (l *Ledger) openSession(id sessionID, r seqRange) {
	if l.openSum >= UnknownMax {
		l.overflow += r.Count
		return
	}
	l.openSum++
	s := l.session(id)
	s.open = append(s.open, r)
}

func (l *Ledger) ackKeys(place uint64, stamp Stamp, keys []uint32) {
	for i, k := range keys {
		if k == noKey { // see noteOverQuota
			l.Acked--
			l.Failed++
			continue
		}
		l.grow(int(k) + 1)
		e := &l.keys[k]
		e.acked++
		if place >= e.place { // equal means a later write in the same block
			e.place, e.stamp = place, stamp+Stamp(i)
		}
	}
}

func (l *Ledger) openKeys(stamp Stamp, keys []uint32) {
	for i, k := range keys {
		l.grow(int(k) + 1)
		if l.openSum >= UnknownMax {
			l.overflow++
			continue
		}
		l.openSum++
		l.open[k] = append(l.open[k], stamp+Stamp(i))
	}
}

// fault records that the target broke the rules of the Target interface. Only the first few messages are kept.
func (l *Ledger) fault(format string, args ...any) {
	if len(l.faults) < findingsMax {
		l.faults = append(l.faults, fmt.Sprintf(format, args...))
	}
}

// Merge adds the entries of other, which must come from different clients of the same run. It returns an error if the
// ledgers differ in state machine, number of keys or seed.
func (l *Ledger) Merge(other *Ledger) error {
	if l.SM != other.SM || l.keyCount != other.keyCount || l.Values.Seed != other.Values.Seed {
		return fmt.Errorf("load: cannot merge the ledgers of different loads: %v, %d keys, seed %d and %v, %d keys, seed %d",
			l.SM, len(l.keys), l.Values.Seed, other.SM, len(other.keys), other.Values.Seed)
	}
	l.grow(len(other.keys))
	l.reject(other.Rejected, other.Rejections...)
	l.Acked += other.Acked
	l.Written += other.Written
	l.Failed += other.Failed
	l.Unknown += other.Unknown
	l.Untold += other.Untold
	l.overflow += other.overflow
	l.openSum += other.openSum
	for _, text := range other.faults {
		l.fault("%s", text)
	}
	for id, o := range other.sessions {
		s := l.session(id)
		s.count += o.count
		s.sum += o.sum
		s.open = append(s.open, o.open...)
		for _, r := range o.acked {
			if !s.insert(r) {
				l.fault("session %d: sequence numbers %d to %d were acknowledged twice", id.session, r.First, r.end()-1)
			}
		}
	}
	resized := l.Values.Sizes.String() != other.Values.Sizes.String() || other.resized != nil
	if resized && l.resized == nil {
		l.resized = map[Stamp]*Values{}
	}
	adopt := func(stamps ...Stamp) {
		for i := 0; resized && i < len(stamps); i++ {
			l.resized[stamps[i]>>seriesBits] = other.valuesOf(stamps[i])
		}
	}
	for k := range other.keys {
		e, o := &l.keys[k], &other.keys[k]
		e.acked += o.acked
		if o.acked > 0 && o.place >= e.place {
			e.place, e.stamp = o.place, o.stamp
			adopt(o.stamp)
		}
	}
	for k, stamps := range other.open {
		l.open[k] = append(l.open[k], stamps...)
		adopt(stamps...)
	}
	return nil
}

// valuesOf returns the values of the load that made the write s.
func (l *Ledger) valuesOf(s Stamp) *Values { return cmp.Or(l.resized[s>>seriesBits], &l.Values) }
