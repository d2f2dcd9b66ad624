package typed

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/big"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/atomic"
)

// slowValue takes two seconds to encode itself.
type slowValue struct{ n byte }

func (v slowValue) MarshalBinary() ([]byte, error) {
	time.Sleep(2 * time.Second)
	return []byte{v.n}, nil
}

func (v *slowValue) UnmarshalBinary(p []byte) error {
	v.n = p[0]
	return nil
}

// With Clone, no command may wait for a snapshot or a hash, and the snapshot must not see later commands.
func TestCloneEncodesInBackground(t *testing.T) {
	type state struct {
		A   slowValue // is encoded before Sum
		Sum map[int]int
	}
	app := New[state]().Clone(func(s *state) { s.Sum = maps.Clone(s.Sum) })
	app.Migrate(1, func(*state, Env) {}) // a hash then encodes A too
	NewCommand(app, "add", func(s *state, _ Env, n int) (int, error) {
		s.A.n = 1
		s.Sum[0] += n
		return s.Sum[0], nil
	})
	synctest.Test(t, func(t *testing.T) {
		p := program{app.NewStateMachine, 1, 0}
		c := newCluster(t, false, p)
		c.add(1, 1)
		epoch := c.group(1).Status().Ballot
		saved := make(chan error, len(nodeIDs))
		for _, id := range nodeIDs {
			go func() { saved <- errOf(c.group(id).Snapshot(t.Context())) }()
		}
		for sum := 2; sum <= 20; sum++ {
			began := time.Now()
			c.add(1, sum)
			if took := time.Since(began); took > 500*time.Millisecond {
				t.Fatalf("a command has waited for %v", took)
			}
			time.Sleep(700 * time.Millisecond)
		}
		for range nodeIDs {
			check(t, <-saved)
		}
		if c.group(1).Status().Ballot != epoch {
			t.Error("there was an election")
		}
		c.crashAll()
		check(t, c.restartAll(p))
		c.add(0, 20)
	})
}

// With Clone, the nodes must compare a state that is too large for status to wait for.
func TestCloneComparesLargeState(t *testing.T) {
	type state struct {
		Bulk []byte
		Odd  int32
	}
	var calls atomic.Int32
	app := New[state]().Clone(func(*state) {})
	NewCommand(app, "add", func(s *state, _ Env, n int) (int, error) {
		*s = state{bytes.Repeat([]byte{1}, recommendedBytes), int32(n) * calls.Add(1)}
		return 0, nil
	})
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, program{create: app.NewStateMachine})
		c.add(0, 0)
		time.Sleep(6 * time.Second) // the nodes notice the size
		c.add(1, 0)
		c.log.await(t, "differ from this node's")
	})
}

// idleComparisonWait is how long after its last command a group may start the hash that its nodes compare: one round of
// package admission to see that the group is idle, and then up to idleHashEvery rounds.
const idleComparisonWait = 65 * time.Second

// A slow hash postpones the next one, but the last state of an idle group must still be compared.
func TestSlowHashDelaysComparison(t *testing.T) {
	type state struct {
		A   slowValue
		Odd int32
	}
	var calls atomic.Int32
	app := New[state]().Clone(func(*state) {})
	app.Migrate(1, func(*state, Env) {}) // a hash then encodes A too
	NewCommand(app, "add", func(s *state, _ Env, n int) (int, error) {
		*s = state{slowValue{1}, int32(n) * calls.Add(1)}
		return 0, nil
	})
	synctest.Test(t, func(t *testing.T) {
		beforeIdleRound := time.After(53 * time.Second) // the worst time for a last command
		c := newCluster(t, false, program{app.NewStateMachine, 1, 0})
		reported := func() bool { return strings.Contains(c.log.String(), "differ from this node's") }
		c.add(0, 0)
		<-beforeIdleRound
		c.add(0, 0) // uses up the periodic sample, so the next command gets none
		c.add(1, 0)
		time.Sleep(idleComparisonWait / 2)
		if reported() {
			t.Fatal("the slow hash has not postponed the next one")
		}
		time.Sleep(idleComparisonWait / 2)
		if !reported() {
			t.Fatal("the states were not compared")
		}
	})
}

// A snapshot must not see later changes through a field that the function has missed, and must keep shared pointers shared.
func TestCloneMissesField(t *testing.T) {
	type user struct {
		Tags  map[int]int
		Total big.Int
		Next  *user
	}
	type inner struct{ Empty map[int]int }
	type state struct {
		inner
		Lists  [][]byte
		Shards [2][]int
		Limit  *float64
		Nested map[int]struct{ inner }
		ByID   map[int]*user
		ByName map[string]*user
		Blobs  map[int][]byte
	}
	m, _ := start(New[state]().Clone(func(s *state) {
		s.Nested = maps.Clone(s.Nested)
		s.Blobs = maps.Clone(s.Blobs)
		u := *s.ByID[1]
		u.Tags = maps.Clone(u.Tags)
		u.Next = &u
		s.ByID = map[int]*user{1: &u}
	}))
	var log logBuffer
	m.build.Log = slog.New(slog.NewTextHandler(&log, nil))
	u := &user{Tags: map[int]int{1: 1}, Total: *big.NewInt(5)}
	u.Next = u
	s := &m.state
	*s = state{Lists: [][]byte{{1}, {}, nil}, Shards: [2][]int{nil, {1}}, Limit: new(1.0), Blobs: map[int][]byte{1: {1}},
		Nested: map[int]struct{ inner }{0: {}, 1: {inner{map[int]int{}}}},
		ByID:   map[int]*user{1: u}, ByName: map[string]*user{"a": u}}
	for i, change := range []func(){
		func() { s.Empty[1]++ },
		func() { s.Lists[0][0]++ },
		func() { s.Shards[1][0]++ },
		func() { *s.Limit++ },
		func() { s.Nested[1].Empty[1]++ },
		func() { u.Tags[1]++ },
		func() { u.Total.SetInt64(6) },
		func() { s.Blobs[1][0]++ },
	} {
		want, err := m.save()
		check(t, err)
		view, err := m.Snapshot()
		check(t, err)
		change()
		var got bytes.Buffer
		check(t, errOf(view.WriteTo(&got)))
		if !bytes.Equal(got.Bytes(), want) {
			t.Errorf("change %d: the snapshot is %q, want %q", i, &got, want)
		}
	}
	const missed = "[.Blobs .ByID .ByName .Limit .Lists .Nested .Shards typed.inner.Empty]"
	if text := strings.ReplaceAll(log.String(), "typed.state", ""); strings.Count(text, missed) != 1 {
		t.Errorf("want one warning with %s:\n%s", missed, text)
	}
}

// A snapshot must not see a later change through the records of a cloned map. Records that share nothing need no copy.
func TestCloneSharesRecords(t *testing.T) {
	type job struct {
		Runs  int
		Steps []int
		Cost  big.Int
		Due   time.Time
		Host  netip.Addr
	}
	testSharedRecord(t, &job{}, func(j *job) { j.Runs++ })
	testSharedRecord(t, job{Steps: []int{1}}, func(j job) { j.Steps[0]++ })
	testSharedRecord(t, job{Cost: *big.NewInt(5)}, func(j job) { j.Cost.SetInt64(6) })
	testSharedRecord(t, [1]*int{new(1)}, func(a [1]*int) { *a[0]++ })
	testSharedRecord(t, job{Steps: []int{}, Due: time.Now(), Host: netip.IPv6Loopback()}, nil)
}

func testSharedRecord[R any](t *testing.T, record R, change func(R)) {
	t.Helper()
	m, _ := start(New[map[int]R]().Clone(func(s *map[int]R) { *s = maps.Clone(*s) }))
	m.build.Log = slog.New(slog.DiscardHandler)
	m.state = map[int]R{1: record}
	want, err := m.save()
	check(t, err)
	view, err := m.Snapshot()
	check(t, err)
	if change != nil {
		change(record)
	} else if m.missedFields > 0 {
		t.Errorf("%v was copied again", record)
	}
	var got bytes.Buffer
	check(t, errOf(view.WriteTo(&got)))
	if !bytes.Equal(got.Bytes(), want) {
		t.Errorf("the snapshot is %q, want %q", &got, want)
	}
}

// The node's own copy must not hide that a slice is stored twice, which a restart would separate.
func TestCloneKeepsSliceStoredTwice(t *testing.T) {
	m, _ := start(New[map[int][]int]().Clone(func(s *map[int][]int) { *s = maps.Clone(*s) }))
	twice := []int{1}
	m.state = map[int][]int{1: twice, 2: twice}
	view, err := m.Snapshot()
	if err == nil {
		_, err = view.WriteTo(io.Discard)
	}
	expectError(t, err, "share a map or a slice")
}

// A missed map that contains itself must fail the snapshot, and not overflow the stack.
func TestCloneMissesEndlessMap(t *testing.T) {
	type tree map[int]tree
	m, _ := start(New[tree]().Clone(func(*tree) {}))
	m.makeMaps()
	m.state[0] = m.state
	expectError(t, errOf(m.Snapshot()), "cannot be saved")
}

type queuedJob struct {
	Name, Owner string
	Attempts    int
	Created     time.Time
}

// BenchmarkPause measures how long commands wait for the snapshot of a job queue.
func BenchmarkPause(b *testing.B) {
	for _, count := range []int{50_000, 500_000} {
		benchmarkPause(b, "pointers", count, func(j queuedJob) *queuedJob { return &j }, func(s *map[int]*queuedJob) {
			jobs := make([]queuedJob, 0, len(*s))
			*s = maps.Clone(*s)
			for id, j := range *s {
				jobs = append(jobs, *j)
				(*s)[id] = &jobs[len(jobs)-1]
			}
		})
		benchmarkPause(b, "values", count, func(j queuedJob) queuedJob { return j }, func(s *map[int]queuedJob) {
			*s = maps.Clone(*s)
		})
		benchmarkPause(b, "missed", count, func(j queuedJob) queuedJob { return j }, func(*map[int]queuedJob) {})
	}
}

// BenchmarkRise measures the longest write while the version of three nodes with 48 MB rises. They share this process.
func BenchmarkRise(b *testing.B) {
	type state = map[int]queuedJob
	build := func(version int) program {
		app := New[state]().Clone(func(s *state) { *s = maps.Clone(*s) })
		NewCommand(app, "add", func(s *state, env Env, count int) (int, error) {
			for range count {
				(*s)[len(*s)] = queuedJob{fmt.Sprint("monthly-report-", len(*s)), "accounting", 1, env.Now}
			}
			return env.Version, nil
		})
		return program{create: app.NewStateMachine, version: version}
	}
	var longest time.Duration
	for b.Loop() {
		c := newClusterOf(b, 3, true, build(0))
		for range 50 {
			c.add(10_000, 0)
		}
		check(b, c.deploy(build(1), 1, 2))
		c.Stop(3)
		check(b, c.openAll(build(1), 3))
		for version := 0; version == 0; {
			began := time.Now()
			var err error
			version, err = addCall.Do(b.Context(), c.group(1), 1)
			check(b, err)
			longest = max(longest, time.Since(began))
		}
		c.Close()
	}
	b.ReportMetric(longest.Seconds(), "s-pause")
}

// benchmarkPause alternates between snapshots without and with the clone.
func benchmarkPause[J any](b *testing.B, name string, count int, store func(queuedJob) J, clone func(*map[int]J)) {
	b.Run(fmt.Sprint(name, "/", count), func(b *testing.B) {
		plain, _ := start(New[map[int]J]())
		plain.makeMaps()
		for i := range count {
			plain.state[i] = store(queuedJob{fmt.Sprint("monthly-report-", i), "accounting", 1, time.Now()})
		}
		cloning, _ := start(New[map[int]J]().Clone(clone))
		cloning.state = plain.state
		pause := func(m *machine[map[int]J]) float64 {
			began := time.Now()
			s, err := m.Snapshot()
			took := time.Since(began)
			check(b, err)
			check(b, errOf(s.WriteTo(io.Discard)))
			return took.Seconds() * 1000
		}
		var without, with float64
		for b.Loop() {
			without += pause(plain)
			with += pause(cloning)
		}
		b.ReportMetric(float64(plain.size.last.Load())/1e6, "MB")
		b.ReportMetric(without/float64(b.N), "ms-without")
		b.ReportMetric(with/float64(b.N), "ms-with-clone")
		b.ReportMetric(with/without, "ratio")
	})
}
