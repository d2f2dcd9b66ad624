package kv

// These are for the tests in package kv_test, which can import diskkv.
var (
	AppendTick = appendTick
	MakeBlock  = block
	MakeBatch  = batch
	ApplyBatch = apply
	Freeze     = freeze
)

const TickMax = tickMax
