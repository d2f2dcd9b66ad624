package job

import (
	"context"
	"strings"
	"testing"
	"time"
)

type named struct {
	Job
	name string
}

// wrapped, opaque and detached are contexts that a program might declare.
type (
	wrapped struct{ context.Context }
	opaque  struct {
		_ int
		context.Context
	}
	detached struct{ opaque }
)

func (detached) Done() <-chan struct{} { return nil }
func (detached) Err() error            { return nil }

// A command must be fenced exactly if the job's end cancels its context. This test derives contexts in every way, three
// levels deep, and compares Find with what a cancellation does. It also fails if package context changes its layout.
func TestFindAgreesWithCancellation(t *testing.T) {
	keep := func(ctx context.Context, cancel context.CancelFunc) context.Context { t.Cleanup(cancel); return ctx }
	steps := map[string]func(context.Context) context.Context{
		"WithoutCancel": context.WithoutCancel,
		"WithCancel":    func(c context.Context) context.Context { return keep(context.WithCancel(c)) },
		"WithTimeout":   func(c context.Context) context.Context { return keep(context.WithTimeout(c, time.Hour)) },
		"WithValue":     func(c context.Context) context.Context { return context.WithValue(c, t, 1) },
		"wrapped":       func(c context.Context) context.Context { return wrapped{c} },
		"detached":      func(c context.Context) context.Context { return detached{opaque{Context: c}} },
		"nested job": func(c context.Context) context.Context {
			return With(keep(context.WithCancel(c)), &named{name: "inner"})
		},
	}
	var try func(path ...string)
	try = func(path ...string) {
		term, end := context.WithCancel(context.Background())
		outer := &named{name: "outer"}
		ctx := With(term, outer)
		for _, step := range path {
			ctx = steps[step](ctx)
		}
		before := Find(ctx, func(j Job) bool { return j == outer })
		end()
		outermost := Find(ctx, func(Job) bool { return true })
		if cancelled := ctx.Err() != nil; (before == outer) != cancelled || (outermost == outer) != cancelled {
			t.Errorf("%s: cancelled is %v, but Find returns %v and %v", strings.Join(path, ", "), cancelled, before,
				outermost)
		}
		if len(path) < 3 {
			for step := range steps {
				try(append(path, step)...)
			}
		}
	}
	try()
}

// A context that hides its parent may well end with the job, so it must be fenced. The search must not allocate.
func TestFindInDoubt(t *testing.T) {
	ctx, cancel := context.WithTimeout(opaque{Context: With(t.Context(), &named{})}, time.Hour)
	defer cancel()
	if allocs := testing.AllocsPerRun(100, func() {
		if Find(ctx, func(Job) bool { return true }) == nil {
			t.Fatal("no job is found")
		}
	}); allocs > 0 {
		t.Errorf("%v allocations", allocs)
	}
}
