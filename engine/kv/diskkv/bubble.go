package diskkv

import (
	"runtime"
	"sync"

	"github.com/paxbench/paxbench/internal/clock"
)

// A caller runs functions that use Pebble. Pebble shares channels between all its instances, and a channel that was made
// in a testing/synctest bubble crashes the process when it is used elsewhere. So a store in a bubble has its calls run by
// goroutines outside.
type caller struct{ inBubble bool }

// calls leads out of all bubbles. Each open store in a bubble adds one receiver, and nil ends one.
var calls = make(chan func())

func newCaller() caller {
	if !clock.Virtual() {
		return caller{}
	}
	// A goroutine inherits the bubble of its parent, and only the runtime can supply a parent that has none.
	runtime.AddCleanup(new(*int), func(struct{}) { go serveCalls() }, struct{}{})
	runtime.GC()
	return caller{true}
}

func serveCalls() {
	for fn := <-calls; fn != nil; fn = <-calls {
		go fn()
	}
}

func (c caller) call(fn func()) {
	if !c.inBubble {
		fn()
		return
	}
	var running sync.Mutex // unlike a channel, it belongs to no bubble
	running.Lock()
	calls <- func() { defer running.Unlock(); fn() }
	running.Lock()
}

func (c caller) close() {
	if c.inBubble {
		calls <- nil
	}
}
