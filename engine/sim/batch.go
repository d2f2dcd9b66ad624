package sim

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Batch describes a series of simulation runs, called schedules, with consecutive seeds.
type Batch struct {
	First  uint64 // first seed
	Seeds  uint64 // number of schedules; see Run for when there are more
	Nodes  int    // see Options
	Beyond bool   // see Options
	// Production is as in Options. Such a batch does not insist on the events in Vital, because many need other settings.
	Production bool
	Workers    int // number of schedules to run in parallel; the default is 1
	// Again sets how often determinism (S16) is checked: one schedule in every Again is run twice, and must produce the
	// same trace both times. The default is 100.
	Again uint64
	Most  int // number of violations after which to stop; the default is 1
	Stop  <-chan struct{}
	Every time.Duration // interval between calls to Progress; the default is 5s
	// Progress, if not nil, is called periodically, by one goroutine at a time. It must not retain s.
	Progress func(s *Summary)

	knobs func(*Knobs) // see Options.Knobs; set only by tests
}

// Summary is the result of a batch.
type Summary struct {
	Schedules uint64
	Events    uint64
	SimTime   time.Duration
	Elapsed   time.Duration
	Counts    Counts
	Pairs     Pairs
	Violation *Violation   // the violation with the lowest seed
	Found     []*Violation // all violations, sorted by seed
	// Missing names the required events (see Vital) that did not occur in VitalSpan consecutive schedules. If the batch
	// was shorter than that, it names the events that never occurred.
	Missing []string
	Next    uint64 // every seed below Next has been run

	Slowest uint64        // seed of the longest-running schedule; set only for Progress
	Since   time.Duration // how long that schedule has been running
}

// VitalSpan is the number of consecutive schedules in which each event listed in Vital must occur at least once.
const VitalSpan = 10_000

// vitalLeast is the size from which a batch insists on those events.
const vitalLeast = 1000

// Rate returns the number of schedules per second of wall-clock time.
func (s *Summary) Rate() float64 { return float64(s.Schedules) / max(s.Elapsed.Seconds(), 1e-9) }

// batchRun holds the state of a running batch.
type batchRun struct {
	b     Batch
	begin time.Time

	mu      sync.Mutex
	s       Summary
	span    Counts // counts since the last multiple of VitalSpan schedules
	next    uint64
	playing map[uint64]time.Time // start time of each running schedule, by seed
	// seeds of the schedules in which a process on a copied directory panicked, or any did after leavePromises
	panicked []uint64
}

// Run runs the schedules and returns a summary. It stops early if it finds b.Most violations, if an event listed in
// Vital stops occurring, or if b.Stop is closed.
//
// A batch shorter than VitalSpan can miss a rare event by chance. If it has at least 1000 schedules, it therefore
// continues with the next seeds until every event has occurred, or until VitalSpan schedules show that one never does.
func (b Batch) Run() *Summary {
	b.Again, b.Every = cmp.Or(b.Again, 100), cmp.Or(b.Every, 5*time.Second)
	r := &batchRun{b: b, begin: time.Now(), next: b.First, span: Counts{}, playing: map[uint64]time.Time{}}
	r.s.Counts = Counts{}
	held := wire.Outstanding()
	over := make(chan struct{})
	var reporter, workers sync.WaitGroup
	if b.Progress != nil {
		reporter.Go(func() { r.reportProgress(over) })
	}
	for range max(b.Workers, 1) {
		workers.Go(func() {
			for seed, ok := r.nextSeed(); ok; seed, ok = r.nextSeed() {
				r.add(b.play(seed))
			}
		})
	}
	workers.Wait()
	close(over)
	reporter.Wait()
	s := &r.s
	s.Elapsed, s.Next = time.Since(r.begin), r.next
	left := wire.Outstanding() - held
	for _, seed := range r.panicked {
		// A simulated process that panics leaks its buffers, which is not a bug. Rerun the schedule to count those
		// buffers, and subtract them from the total.
		left -= b.leaked(seed)
	}
	if left != 0 && s.Violation == nil {
		s.Violation = r.findLeak(left)
		s.Found = append(s.Found, s.Violation)
	}
	if s.Schedules < VitalSpan {
		s.Missing = b.missing(s.Counts)
	}
	return s
}

// leaked runs a schedule, and returns the number of buffers that it did not release. No other may run meanwhile, because
// the count belongs to the process.
func (b *Batch) leaked(seed uint64) int64 {
	was := wire.Outstanding()
	b.play(seed)
	return wire.Outstanding() - was
}

// findLeak runs the schedules again, one at a time, to name the first that leaks.
func (r *batchRun) findLeak(total int64) *Violation {
	for seed := r.b.First; seed != r.next && !await.Closed(r.b.Stop); seed++ {
		if n := r.b.leaked(seed); n != 0 && !slices.Contains(r.panicked, seed) {
			return &Violation{Property: "S17", Seed: seed, Detail: fmt.Sprintf("%d buffers were never released", n)}
		}
	}
	return &Violation{Property: "S17", Seed: r.b.First,
		Detail: fmt.Sprintf("%d buffers were never released, by this schedule or a later one", total)}
}

// nextSeed returns the next seed to run. It returns false if the batch should stop.
func (r *batchRun) nextSeed() (seed uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if await.Closed(r.b.Stop) {
		return 0, false
	}
	begun := r.next - r.b.First
	more := begun < r.b.Seeds ||
		r.b.Seeds >= vitalLeast && begun < VitalSpan && len(r.s.Found) == 0 && len(r.b.missing(r.s.Counts)) > 0
	if !more || len(r.s.Found) >= max(r.b.Most, 1) || len(r.s.Missing) > 0 {
		return 0, false
	}
	seed = r.next
	r.next++
	r.playing[seed] = time.Now()
	return seed, true
}

// add merges the result of one schedule into the summary.
func (r *batchRun) add(of *Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.s
	delete(r.playing, of.Seed)
	s.Schedules++
	s.Events += uint64(of.Events)
	s.SimTime += of.SimTime
	s.Counts.Add(of.Counts)
	s.Pairs.Add(of.Pairs)
	r.span.Add(of.Counts)
	if of.Counts[copyStopped] > 0 || of.unclosed && of.Violation == nil {
		r.panicked = append(r.panicked, of.Seed)
	}
	if s.Schedules%VitalSpan == 0 {
		s.Missing = r.b.missing(r.span)
		clear(r.span)
	}
	if v := of.Violation; v != nil {
		at, _ := slices.BinarySearchFunc(s.Found, v.Seed,
			func(o *Violation, seed uint64) int { return cmp.Compare(o.Seed, seed) })
		s.Found = slices.Insert(s.Found, at, v)
		s.Violation = s.Found[0]
	}
}

// reportProgress calls Progress periodically until the channel is closed.
func (r *batchRun) reportProgress(over <-chan struct{}) {
	await.Every(over, r.b.Every, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		s, now := &r.s, time.Now()
		s.Elapsed, s.Next, s.Since = now.Sub(r.begin), r.next, 0
		for seed, began := range r.playing {
			if since := now.Sub(began); since > s.Since {
				s.Slowest, s.Since = seed, since
			}
			s.Next = min(s.Next, seed)
		}
		r.b.Progress(s)
	})
}

// missing returns the required events (see Vital) whose count in c is zero. It returns nil for clusters of one or two
// nodes, because some of the events occur only in a cluster that can tolerate a failure.
func (b *Batch) missing(c Counts) (names []string) {
	if b.Nodes == 1 || b.Nodes == 2 || b.Production {
		return nil
	}
	vital := Vital
	if b.Beyond {
		vital = vitalBeyond
	}
	for _, name := range vital {
		if c[name] == 0 {
			names = append(names, name)
		}
	}
	return names
}

// play runs one schedule. If the seed is a multiple of b.Again, play runs the schedule twice and compares the traces
// (S16).
func (b *Batch) play(seed uint64) *Result {
	o := Options{Seed: seed, Nodes: b.Nodes, Beyond: b.Beyond, Production: b.Production, Knobs: b.knobs}
	r := Run(o)
	if r.Violation == nil && seed%b.Again == 0 {
		r.Counts["schedules played twice"]++
		if again := Run(o); again.Hash != r.Hash || again.Events != r.Events {
			r.Violation = &Violation{Property: "S16", Seed: seed, Event: r.Events,
				Detail: fmt.Sprintf("the same seed gave two traces: %d events with hash %x, then %d with %x", r.Events,
					r.Hash, again.Events, again.Hash)}
		}
	}
	return r
}
