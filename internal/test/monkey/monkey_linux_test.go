package monkey

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

var (
	count     = flag.Int("monkey.sequences", 0, "number of sequences to run, instead of the fixed ones")
	firstSeed = flag.Uint64("monkey.seed", 0, "seed of the first sequence; 0 picks one at random")
	given     = flag.String("monkey.steps", "", "run this sequence, as printed by a failure, and print its commands")
	commit    = flag.String("monkey.commit", "", "test the build of this commit instead of the working tree")
	shortenIn = flag.Duration("monkey.shorten", 2*time.Minute, "time to spend on shortening a failing sequence")
)

var program string

func TestMain(m *testing.M) {
	flag.DurationVar(&patient, "monkey.deadline", patient, "time after which the cluster counts as stuck")
	testutil.MainWithBinary(m, &program)
}

// fixedSequences are what 'make check' runs. They are not seeds, because a new kind of step changes what a seed generates.
var fixedSequences = []string{
	"five:89,stop:499,stop:969,stop:882,wipe:790,restore:841,stop:966,rot:187,stop:370",
	"alone:844,wipe:781,add:756,outage:754,refound:941,clean:33,start:478,outage:794,outage:566",
	"three:907,refound:959,refound:788,old:111,wipe:888,rot:998,old:552,rot:863,wipe:477",
	"three:979,stop:877,move:264,rot:222,outage:229,refound:810,swap:881,stop:829,move:486",
	"three:594,wipe:383,bootstrap:436,wipe:487,wipe:398,bootstrap:628,rot:781,wipe:317,bootstrap:393",
	"three:274,swap:182,add:520,add:19,outage:181,start:130,start:64,add:24,start:549,lose:888",
	"three:1,join:1,join:7,wipe:3",
	"three:2,unmount:1,join:2,unmount:2",
}

// chosenSequences returns the sequences that the flags ask for. They are named by the numbers from first on.
func chosenSequences(t *testing.T) (all []sequence, first uint64) {
	if *count > 0 {
		first = cmp.Or(*firstSeed, rand.Uint64N(1e9))
		for i := range uint64(*count) {
			all = append(all, generate(first+i))
		}
		return all, first
	}
	for _, text := range fixedSequences {
		q, err := parseSequence(text)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, q)
	}
	return all, 1
}

// TestMonkey runs sequences of operator actions and mistakes. The package comment lists what it checks.
func TestMonkey(t *testing.T) {
	testutil.Long(t)
	b := builds{tested: program, release: testutil.BuildRelease(t, testutil.Last)}
	if *commit != "" {
		b.tested = testutil.BuildRelease(t, *commit)
	}
	if *given != "" {
		steps, err := parseSequence(*given)
		if err != nil {
			t.Fatal(err)
		}
		o := play(t, b, steps)
		if t.Log(o); o.failure != nil {
			t.Fail()
		}
		return
	}
	sequences, first := chosenSequences(t)
	var mu sync.Mutex
	played := map[string]int{}
	t.Cleanup(func() { t.Logf("%d sequences from %d on; steps played: %v", len(sequences), first, played) })
	for i, steps := range sequences {
		t.Run(fmt.Sprint(first+uint64(i)), func(t *testing.T) {
			t.Parallel()
			o := play(t, b, steps)
			if o.failure != nil {
				t.Error(shorten(o, *shortenIn, func(q sequence) outcome { return play(t, b, q) }))
			}
			mu.Lock()
			defer mu.Unlock()
			for _, st := range o.steps {
				played[st.kind]++
			}
		})
	}
}

// A step is one action of the operator. Its seed decides the details, such as which node it affects. Each step has its
// own seed, so that leaving out a step changes the others as little as possible.
type step struct {
	kind string
	seed uint64
}

// A sequence is one test case. Its first step creates a cluster (see setups), and the others act on it (see actions).
type sequence []step

func (q sequence) String() string {
	var words []string
	for _, st := range q {
		words = append(words, fmt.Sprintf("%s:%d", st.kind, st.seed))
	}
	return strings.Join(words, ",")
}

func parseSequence(text string) (q sequence, err error) {
	kinds := setups
	for word := range strings.SplitSeq(text, ",") {
		name, number, _ := strings.Cut(word, ":")
		seed, err := strconv.ParseUint(number, 10, 64)
		if err != nil || find(kinds, name) == nil {
			return nil, fmt.Errorf("%q is not a step here; copy the sequence from the failure", word)
		}
		q, kinds = append(q, step{name, seed}), actions
	}
	return q, nil
}

// A kind is a type of step, such as stopping a node. Its weight sets how often it is picked.
type kind struct {
	name   string
	weight int
	play   func(*site) bool // reports whether the step was possible in the site's current state
}

func find(kinds []kind, name string) *kind {
	if i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name }); i >= 0 {
		return &kinds[i]
	}
	return nil
}

// generate returns the sequence for a seed. It limits each sequence to a few kinds of step. Some bugs need the same
// steps to be repeated, which would rarely happen if every kind were available.
func generate(seed uint64) sequence {
	r := rand.New(rand.NewPCG(seed, 0))
	draw := func(kinds []kind) kind {
		var weighted []kind
		for _, k := range kinds {
			weighted = append(weighted, slices.Repeat([]kind{k}, k.weight)...)
		}
		return weighted[r.IntN(len(weighted))]
	}
	q := sequence{{draw(setups).name, r.Uint64N(1000)}}
	few := make([]kind, 4+r.IntN(4))
	for i := range few {
		few[i] = draw(actions)
	}
	for range 8 {
		q = append(q, step{few[r.IntN(len(few))].name, r.Uint64N(1000)})
	}
	return q
}

// An outcome is the result of playing a sequence.
type outcome struct {
	steps    sequence // the steps that ran, up to and including the one that failed
	commands []string
	failure  *failure
}

func (o outcome) String() string {
	verdict := "passed"
	if o.failure != nil {
		verdict = fmt.Sprintf("property %d: %s", o.failure.property, o.failure.what)
	}
	return fmt.Sprintf("%s\nreplay: make monkey MONKEYFLAGS=-monkey.steps=%s\n%s", verdict, o.steps,
		strings.Join(o.commands, "\n"))
}

// play runs a sequence on a new site.
func play(t *testing.T, b builds, q sequence) (o outcome) {
	s := newSite(t, b)
	defer func() {
		r := recover()
		s.close()
		o.commands, o.failure = s.commands, s.failure
		if r != nil && r != errFailed {
			panic(r)
		}
	}()
	kinds := setups
	for _, st := range q {
		s.rand = rand.New(rand.NewPCG(st.seed, 1))
		o.steps = append(o.steps, st)
		if find(kinds, st.kind).play(s) {
			s.check()
		} else {
			o.steps = o.steps[:len(o.steps)-1]
		}
		kinds = actions
	}
	s.finish()
	return o
}

// shorten minimizes a failing sequence. It tries to leave out each step, and keeps the shorter sequence if that still
// violates the same property.
func shorten(o outcome, limit time.Duration, play func(sequence) outcome) outcome {
	deadline := time.Now().Add(limit)
	for i := len(o.steps) - 1; i > 0 && time.Now().Before(deadline); i = min(i, len(o.steps)) - 1 {
		shorter := play(slices.Delete(slices.Clone(o.steps), i, i+1))
		if shorter.failure != nil && shorter.failure.property == o.failure.property {
			o = shorter
		}
	}
	return o
}

// TestShorten checks that shortening keeps exactly the steps that a failure needs, and that its result can be parsed.
func TestShorten(t *testing.T) {
	fake := func(q sequence) outcome {
		o := outcome{steps: q}
		if slices.Contains(q, step{"wipe", 2}) && slices.Contains(q, step{"stop", 4}) {
			o.failure = &failure{property: 1}
		}
		return o
	}
	q, err := parseSequence("three:0,stop:1,wipe:2,add:3,stop:4,move:5")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := shorten(fake(q), time.Minute, fake).steps.String(), "three:0,wipe:2,stop:4"; got != want {
		t.Errorf("shortened to %s, want %s", got, want)
	}
}
