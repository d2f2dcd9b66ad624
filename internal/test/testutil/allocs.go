package testutil

import (
	"runtime"
	"runtime/metrics"
	"strings"
)

// This file counts the heap allocations of an in-process cluster, excluding its periodic work.
//
// A node allocates a little on every tick, so a count for the entire process grows with the elapsed time, and a test
// that relies on it fails on a slow machine. This package attributes allocations to their call stacks instead.

// background lists the functions whose allocations do not depend on the number of operations. An allocation is
// ignored if the name of any function on its stack contains one of these strings.
var background = []string{
	"replica.(*Loop).afterTicks",
	"engine.(*Node).startDuties",
	"await.Every",
	"engine.(*Node).runAdmission",
	"client.(*search).", // a client asks for the members every second
	"server.(*Port).control",
	"fastrpc.init.",           // fastrpc's clock
	"transport.(*TCP).accept", // incoming identity polls
	"transport.(*TCP).decide",
	"internal/snapshotter.",
	"engine/snapshot.",
	"wal.(*spareManager)", // prepares and removes log segments
	"log/slog.",
	"sync.(*Pool).pinSlow", // a pool rebuilds its own lists after the collections that CountAllocs forces
	"sync.(*poolChain).pushHead",
	"runtime.acquireSudog", // the collections also empty the runtime's cache of channel waiters
	"runtime.(*timers).addHeap",
	"testutil.read",
}

// CountAllocs returns the number of heap allocations that all goroutines make while fn runs, except for the background work
// of nodes. The caller should warm up pools just before. It must not run concurrently with other tests.
func CountAllocs(fn func()) int64 {
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 1
	before := read()
	fn()
	after := read()
	var objects, tinyBlocks int64
	for at, total := range after.bySite {
		if grown := total - before.bySite[at]; grown > 0 && !isBackground(at.stack) {
			objects += grown
			if at.size == tinyBlockSize {
				tinyBlocks += grown
			}
		}
	}
	room := tinyBlocks * (tinyBlockSize - 1) // each further object takes at least one byte
	return objects + min(after.tiny-before.tiny, room)
}

// tinyBlockSize is the size of the blocks into which the runtime packs small objects without pointers.
const tinyBlockSize = 16

// site identifies the allocations of one size from one call stack.
type site struct {
	stack [32]uintptr
	size  int64
}

// reading holds the cumulative allocation counts of the process.
type reading struct {
	bySite map[site]int64

	// tiny counts the small objects that the runtime packed into an existing block. The profile has only the object
	// that started each block, so CountAllocs charges the caller with as many as could fit into the caller's blocks.
	tiny int64
}

func read() reading {
	runtime.GC() // the profile is complete only up to the last collection
	tiny := []metrics.Sample{{Name: "/gc/heap/tiny/allocs:objects"}}
	metrics.Read(tiny)
	var records []runtime.MemProfileRecord
	n, ok := runtime.MemProfile(nil, true)
	for !ok {
		records = make([]runtime.MemProfileRecord, n+64)
		n, ok = runtime.MemProfile(records, true)
	}
	r := reading{bySite: make(map[site]int64, n), tiny: int64(tiny[0].Value.Uint64())}
	for _, record := range records[:n] {
		if record.AllocObjects > 0 {
			r.bySite[site{record.Stack0, record.AllocBytes / record.AllocObjects}] += record.AllocObjects
		}
	}
	return r
}

func isBackground(stack [32]uintptr) bool {
	frames := runtime.CallersFrames((&runtime.MemProfileRecord{Stack0: stack}).Stack())
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		for _, name := range background {
			if strings.Contains(frame.Function, name) {
				return true
			}
		}
	}
	return false
}
