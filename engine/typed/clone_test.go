package typed

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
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
	}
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
