package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TestRunIsLinearizable checks, for every read mode, that the linearizability verdict is based on a real, fully checked
// history, and that stale reads are reported as stale.
func TestRunIsLinearizable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mode load.ReadMode
		api  load.API
		want string
	}{{load.ReadLog, load.APIBlock, result.OK}, {load.ReadQuorum, load.APICall, result.OK},
		{load.ReadLease, load.APIBlock, result.OK}, {load.ReadStale, load.APIBlock, result.Stale}} {
		t.Run(fmt.Sprint(c.mode), func(t *testing.T) {
			t.Parallel()
			cfg := quick(t)
			cfg.Cluster = InProc
			cfg.History = filepath.Join(t.TempDir(), "h")
			cfg.Load.Reads, cfg.Load.ReadMode, cfg.Load.API = 0.5, c.mode, c.api
			cfg.Load.Rate, cfg.Load.Duration, cfg.Load.Keys, cfg.Load.HistoryKeys = 2000, time.Second, 20, 10
			r := mustRun(t, cfg)
			h := r.Safety.History
			if r.Safety.Linearizable != c.want || h == nil || h.Keys != 10 || h.Ops < 500 || h.Calls == 0 ||
				h.Undecided > 0 || h.Dropped > 0 || h.Cut != nil {
				t.Fatalf("%+v %+v", r.Safety, h)
			}
			if (h.Stale > 0) != (c.mode == load.ReadStale) {
				t.Errorf("%d stale reads", h.Stale)
			}
			f, err := os.Open(cfg.History)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			j, err := JudgeHistory(f, time.Minute)
			if err != nil || j.Verdict() != c.want || j.Slots.Calls != h.Calls || j.Keys.Keys != h.Keys {
				t.Errorf("%+v, %v", j, err)
			}
		})
	}
}

// resultCorrupter is a target that corrupts the result of one command and passes all others through.
type resultCorrupter struct {
	load.Target
	mu   sync.Mutex
	seen int
}

type corruptingCompletion struct {
	l    *resultCorrupter
	done load.Completion
}

func (c corruptingCompletion) Complete(r *load.Reply) {
	c.l.mu.Lock()
	c.l.seen++
	n := c.l.seen
	c.l.mu.Unlock()
	if n == 300 && len(r.Result) > 1 {
		r.Result = append([]byte{}, r.Result...)
		r.Result[1]++ // change the version
	}
	c.done.Complete(r)
}

func (l *resultCorrupter) Call(cmd []byte, done load.Completion) error {
	return l.Target.Call(cmd, corruptingCompletion{l, done})
}

// TestWrongResultIsFound checks that a single wrong result among many is reported as a violation even though the final
// state is correct, and that the history is kept.
func TestWrongResultIsFound(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Cluster = InProc
	c.Load.API, c.Load.Clients = load.APICall, 1
	c.Load.Rate, c.Load.Duration, c.Load.Keys, c.Load.HistoryKeys = 1000, time.Second, 5, 5
	c.hooks.Target = func(t load.Target) load.Target { return &resultCorrupter{Target: t} }
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if r.Safety.Verdict != result.Violated || r.Safety.Linearizable != result.Violated ||
		!strings.Contains(strings.Join(r.Safety.Details, "\n"), "results: ") {
		t.Errorf("%+v", r.Safety)
	}
	if kept, _ := filepath.Glob(filepath.Join(c.DataDir, "*", "history")); len(kept) != 1 {
		t.Error("the history of a violated run is not kept")
	}
}

// readCorrupter is a target that corrupts the answer to one read and passes all others through.
type readCorrupter struct {
	load.ReadTarget
	seen atomic.Int32
}

func (m *readCorrupter) Ask(q load.Queries, done load.Completion) error {
	return m.ReadTarget.Ask(q, corruptingAnswers{m: m, done: done})
}

type corruptingAnswers struct {
	m    *readCorrupter
	done load.Completion
	load.Answers
}

func (a corruptingAnswers) Complete(r *load.Reply) {
	a.Answers, r.Answers = r.Answers, &a
	a.done.Complete(r)
}

func (a corruptingAnswers) Next() (answer []byte, slot wire.Slot, ok bool) {
	answer, slot, ok = a.Answers.Next()
	if ok && a.m.seen.Add(1) == 300 {
		answer = append([]byte{}, answer...)
		answer[1]++ // change the version
	}
	return answer, slot, ok
}

// TestWrongReadIsFound checks that batched reads are recorded correctly in the history, so that a single wrong answer
// is detected.
func TestWrongReadIsFound(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.Cluster = InProc
	c.Load.Clients, c.Load.Inflight, c.Load.Rate, c.Load.Reads, c.Load.Duration, c.Load.Keys, c.Load.HistoryKeys = 2,
		64, 0, 0.9, time.Second, 5, 5
	c.hooks.Target = func(t load.Target) load.Target { return &readCorrupter{ReadTarget: t.(load.ReadTarget)} }
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if r.Safety.Linearizable != result.Violated ||
		!strings.Contains(strings.Join(r.Safety.Details, "\n"), "results: ") {
		t.Errorf("%+v", r.Safety)
	}
}
