package kv

// These are for the tests in package kv_test, which can import diskkv.
var (
	AppendTick   = appendTick
	AppendExpire = appendExpire
	MakeBlock    = block
	MakeBatch    = batch
	ApplyBatch   = apply
	Freeze       = freeze
)

const TickMax = tickMax
