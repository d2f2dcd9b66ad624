package apply

import (
	"fmt"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// slowCounter answers every query in the background.
type slowCounter struct {
	counter
	limit, open int
}

func (m *slowCounter) QueryConcurrency([]byte) int { return m.limit }

func (m *slowCounter) BeginQuery([]byte) func([]byte) ([]byte, error) {
	n := m.n
	m.open++
	return func(dst []byte) ([]byte, error) { m.open--; return append(dst, n), nil }
}

// outcomes records the status, slot and body of each answer.
type outcomes []string

func (l *outcomes) Answered(a *wire.Answer, _ string) {
	*l = append(*l, outcome(a.Status, a.Slot, a.Body...))
}

func outcome(st wire.Status, s wire.Slot, body ...byte) string { return fmt.Sprint(st, s, body) }

// steppedQueries returns an applier whose background work runs only when the test calls it, as in a simulation.
func steppedQueries(h Host, m *slowCounter) (*Applier, *[]func()) {
	a, jobs := newTestApplier(&testHost{}, m), new([]func())
	a.host, a.c.Go = h, func(fn func()) bool { *jobs = append(*jobs, fn); return true }
	return a, jobs
}

type clockHost struct {
	testHost
	now int64
}

func (h *clockHost) Now() int64 { return h.now }

// A background query must wait for its read index, report the slot of its view, and expire while it is queued.
func TestBackgroundQueryOrder(t *testing.T) {
	var got outcomes
	h, m := &clockHost{now: 1}, &slowCounter{limit: 1}
	a, jobs := steppedQueries(h, m)
	a.Reads(&request.ReadBatch{Slot: 1, Queries: []*request.Query{{To: &got}, {To: &got, Until: 5}, {To: &got}}})
	a.Step()
	choose(t, a, 1, 0, 7)
	choose(t, a, 2, 0, 1)
	a.Step()
	h.now = 5
	for i := 0; i < len(*jobs); i++ {
		(*jobs)[i]()
		a.Step()
	}
	want := outcomes{outcome(wire.StatusOK, 1, 7), outcome(wire.StatusExpired, 0), outcome(wire.StatusOK, 2, 8)}
	if !slices.Equal(got, want) || len(*jobs) != 2 {
		t.Errorf("%d queries ran, with the outcomes %v, want %v", len(*jobs), got, want)
	}
}

// Queries that expire behind one that hangs must not pile up.
func TestBackgroundQueryHangs(t *testing.T) {
	var got outcomes
	h := &clockHost{}
	a, _ := steppedQueries(h, &slowCounter{limit: 1})
	for h.now = 1; h.now <= 10; h.now++ {
		a.Query(&request.Query{To: &got, Until: h.now + 1})
		a.Step()
	}
	if len(got) != 8 || len(a.Reader.queued) != 1 {
		t.Errorf("%d queries have ended, and %d wait", len(got), len(a.Reader.queued))
	}
	a.Release()
}

// A state machine cannot raise the limit on views. Stopping must release each view once and complete every query, even
// if no goroutine ever ran.
func TestBackgroundQueriesAtClose(t *testing.T) {
	var got outcomes
	m := &slowCounter{limit: 1000}
	a, jobs := steppedQueries(&testHost{}, m)
	for range backgroundMax + 1 {
		a.Query(&request.Query{To: &got})
	}
	if a.Step(); m.open != backgroundMax {
		t.Errorf("%d views", m.open)
	}
	a.Close()
	a.Step()
	if m.open != 0 || len(got) != backgroundMax+1 || !slices.Contains(got, outcome(wire.StatusClosed, 0)) {
		t.Errorf("%d views are open; outcomes %v", m.open, got)
	}
	if (*jobs)[0](); m.open != 0 {
		t.Error("a query ran twice")
	}
}
