package nodeconfig

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/machine"
)

// CheckMemory refuses a memory budget that is too small for the other settings.
func (s *Settings) CheckMemory() error {
	if needed := budget.Needed(s.Groups, s.BatchBytes); s.MemoryBudget != 0 && s.MemoryBudget < needed {
		return fmt.Errorf("--memory-budget is too small: with these --groups and --batch-bytes, give at least %dMiB",
			mebibytes(needed))
	}
	return nil
}

func mebibytes(n int64) int64 { return (n + 1<<20 - 1) >> 20 }

// FitMemory adapts a process that runs one node to the memory limit of its cgroup. It sets MemoryBudget and Go's memory
// limit, unless the operator has.
func (s *Settings) FitMemory(log *slog.Logger) {
	s.fitBudget(debug.SetMemoryLimit(-1), log)
	if limit, ok := machine.MemoryLimit(); ok && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(s.heapWithin(limit))
	}
}

// TrackMemory is like FitMemory, but Go's limit follows the available memory until ctx ends. It is not a method, because
// bench/cluster exports Settings.
func TrackMemory(ctx context.Context, s *Settings, log *slog.Logger) {
	if os.Getenv("GOMEMLIMIT") != "" {
		s.FitMemory(log)
		return
	}
	s.fitBudget(math.MaxInt64, log)
	followMemory(ctx, *s, log)
}

// fitBudget fits MemoryBudget within heapLimit and the cgroup's limit, unless the operator has set it.
func (s *Settings) fitBudget(heapLimit int64, log *slog.Logger) {
	limit, limited := machine.MemoryLimit()
	if !limited {
		limit = math.MaxInt64
	}
	s.MemoryBudget = s.budgetWithin(min(limit, heapLimit))
	if s.MemoryBudget > limit/2 {
		log.Warn("the memory budget is more than half of the memory limit, so the node may be killed under load: "+
			"raise the limit, or lower --memory-budget", "budget_mib", mebibytes(s.MemoryBudget), "limit_mib", mebibytes(limit))
	}
}

// followMemory sets Go's memory limit, and keeps it current until ctx ends.
func followMemory(ctx context.Context, s Settings, log *slog.Logger) {
	var last int64
	update := func() {
		size, ok := machine.MemorySize()
		if !ok || size == last {
			return
		}
		if last != 0 {
			log.Info("the memory limit has changed; the memory budget follows at the next start",
				"limit_mib", mebibytes(size), "previous_mib", mebibytes(last), "budget_mib", mebibytes(s.MemoryBudget))
		}
		last = size
		debug.SetMemoryLimit(s.heapWithin(size))
	}
	update()
	go await.Every(ctx.Done(), time.Second, update)
}

// budgetWithin returns the budget of a process that may use limit bytes. The other half is for the state, the
// connections and the garbage collector.
func (s *Settings) budgetWithin(limit int64) int64 {
	if s.MemoryBudget != 0 {
		return s.MemoryBudget
	}
	return max(min(limit/2, budget.Default), budget.Needed(s.Groups, s.BatchBytes))
}

// heapWithin returns Go's memory limit in a cgroup of limit bytes. Without one, garbage would double the heap. The cgroup
// also counts the program's code, the kernel's buffers, and the half of the stores' memory that is outside Go's heap.
func (s *Settings) heapWithin(limit int64) int64 {
	outside := 48<<20 + limit/16
	if s.Store != "" {
		outside += budget.New(s.MemoryBudget, 1).Stores.Share() / 2
	}
	return max(limit-outside, limit/2)
}
