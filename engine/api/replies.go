package api

import (
	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// ResultsBytesMax is the limit on the total size of a slot's results that are buffered for clients. Results beyond it
// are dropped, and their clients get ErrResultLost. Package kv never exceeds it.
const ResultsBytesMax = 12 * wire.SessionReplyBytesMax

// Replies collects the results of one StateMachine.Apply call, in command order. It belongs to the engine and must not
// be used after Apply returns. A test of a state machine can start from the zero value and call Reset.
//
// Apply must add exactly one result per command. Append panics if there are too many, and the engine panics after Apply
// if there are too few. The total size of the results is limited to [ResultsBytesMax].
type Replies struct{ buffer }

type buffer = hidden.Field[results.Buffer]

// Append adds the result of the next command. The bytes are copied.
func (o *Replies) Append(result []byte) { hidden.Get(&o.buffer).Append(result) }

// AppendEmpty adds an empty result for each of the next n commands, across block boundaries.
func (o *Replies) AppendEmpty(n int) { hidden.Get(&o.buffer).AppendEmpty(n) }

// Len returns the number of results added so far.
func (o *Replies) Len() int { return hidden.Get(&o.buffer).Len() }

// Fail stops the node because the state machine cannot execute the commands, for example after an error of its disk.
// Apply should then return. Its results are discarded, and the clients get theirs from another node.
func (o *Replies) Fail(err error) { hidden.Get(&o.buffer).Fail(err) }

// Err returns the first error that was passed to Fail since Reset.
func (o *Replies) Err() error { return hidden.Get(&o.buffer).Err() }

// Reset empties o and prepares it for the results of b. The engine calls it before Apply. Call it yourself only when
// testing a state machine.
func (o *Replies) Reset(b wire.Batch) { hidden.Get(&o.buffer).Reset(b) }

// Block returns the results of block i of the batch, each a uvarint length followed by the bytes, and their number. The
// slice is valid until Reset. Block panics if the block's results have not all been added. It is for tests: the engine
// may move or drop results while Apply is running.
func (o *Replies) Block(i int) (results []byte, count int) { return hidden.Get(&o.buffer).Block(i) }
