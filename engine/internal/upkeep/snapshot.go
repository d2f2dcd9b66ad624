package upkeep

import "io"

// FinalSource is what the engine passes to the Restore method of a Machine. It promises that the state is not used again
// if Restore fails, so the old state may be dropped before the new one is read.
type FinalSource struct{ io.Reader }

// OnceWriter is a snapshot that needs less memory if it is written only once.
type OnceWriter interface {
	// WriteOnce is like WriteTo, but only Release may follow it. Calls for the same state machine must not overlap.
	WriteOnce(w io.Writer) (int64, error)
}

// Repeatable is a store whose snapshots may be written several times, and give the same bytes each time.
type Repeatable interface{ RepeatableSnapshots() }
