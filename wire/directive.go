package wire

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/feature"
)

// A Directive is an instruction from the engine to its replicas. It travels through the log as a block without commands.
type Directive struct {
	Kind  DirectiveKind
	Value uint64
	Arg   uint8
}

// DirectiveKind is the type of a Directive. It is 0 for a client's block.
type DirectiveKind uint8

const (
	// DirectiveUUID announces the cluster UUID, which is Value. Arg is a FoundingStep.
	DirectiveUUID DirectiveKind = 1 + iota
	// DirectiveLevels tells the state machines, for the rest of the slot, that every member supports level Arg, which is
	// not 0. It also puts version Value of the state machine in force, unless a higher one is.
	DirectiveLevels
	// DirectiveResultsReset is like DirectiveLevels, and also restarts the replicas' running hash of the results.
	DirectiveResultsReset
	// DirectiveTime gives its batch a time, which is Value in nanoseconds since the Unix epoch.
	DirectiveTime
	// DirectiveTimeReset is like DirectiveTime, but the time may also be earlier than in the previous batches.
	DirectiveTimeReset
	// DirectiveSaltedOpen opens a session, and mixes Value into its ID.
	DirectiveSaltedOpen
	// DirectiveSchema is like DirectiveLevels, and also records the schema of version Value of a typed state machine, unless
	// that version has one. The schema follows the block's header. It needs level 4.
	DirectiveSchema
	// DirectiveJump makes a recovered cluster continue after the slot Value, and execute no slot in between. It is alone in its
	// batch. Arg is the level that it needs, 7.
	DirectiveJump
)

// FoundingStep is the stage of cluster bootstrap ("founding") that a block announces.
type FoundingStep uint8

const (
	FoundingOpen   FoundingStep = 1 + iota // the cluster UUID is chosen, but some members may not know it yet
	FoundingClosed                         // every member knows the cluster UUID
	FoundingAnew                           // the log continues as a new cluster with this UUID
	foundingEnd
)

// FoundingMin is the lowest valid cluster UUID.
const FoundingMin = 1 << 63

// VersionMax is the highest version of a state machine.
const VersionMax = 1<<31 - 1

// blockKindAt is the offset of the DirectiveKind in a block's header.
const blockKindAt = 27

func (d Directive) valid() bool {
	switch d.Kind {
	case DirectiveUUID:
		return d.Value >= FoundingMin && d.Arg != 0 && FoundingStep(d.Arg) < foundingEnd
	case DirectiveLevels, DirectiveResultsReset:
		return d.Value <= VersionMax && d.Arg != 0
	case DirectiveSchema:
		return d.Value <= VersionMax && d.Arg >= feature.Schemas
	case DirectiveJump:
		return d.Value <= SlotMax && d.Arg == feature.Renumbering
	case DirectiveTime, DirectiveTimeReset, DirectiveSaltedOpen:
		return d.Arg == 0
	}
	return false
}

// Append appends the directive's block. It panics if d is invalid.
func (d Directive) Append(dst []byte) []byte {
	if !d.valid() {
		panic(fmt.Sprintf("BUG: wire: directive of kind %d with value %d and argument %d", d.Kind, d.Value, d.Arg))
	}
	start := len(dst)
	dst = AppendBlockHeader(dst, 0, Seq(d.Value), Seq(d.Arg), 0, 0)
	dst[start+blockKindAt] = byte(d.Kind)
	return dst
}

// AppendSchema appends the block of a DirectiveSchema. The schema must not exceed BlockBytesMax.
func AppendSchema(dst []byte, level, version int, schema []byte) []byte {
	dst = Directive{DirectiveSchema, uint64(version), uint8(level)}.Append(dst)
	le.PutUint32(dst[len(dst)-4:], uint32(len(schema)))
	return append(dst, schema...)
}

// parseDirective is ParseBlock for a header whose kind is not 0.
func parseDirective(p []byte) (Block, int, error) {
	b := Block{p}
	var lengthMax uint32
	if DirectiveKind(p[blockKindAt]) == DirectiveSchema {
		lengthMax = uint32(min(len(p)-BlockHeaderSize, BlockBytesMax))
	}
	length := le.Uint32(p[28:])
	wellFormed := b.Session() == 0 && b.Acked() <= 0xff && length <= lengthMax
	if !wellFormed || !b.Directive().valid() {
		return Block{}, 0, fmt.Errorf("%w: block of kind %d is not a valid directive", ErrFormat, p[blockKindAt])
	}
	n := BlockHeaderSize + int(length)
	return Block{p[:n:n]}, n, nil
}

// Directive returns the directive that the block holds in either encoding, or the zero value for a client's block.
func (b Block) Directive() Directive {
	switch kind := DirectiveKind(b.b[blockKindAt]); {
	case b.Count() != 0:
		return Directive{}
	case kind != 0:
		return Directive{kind, uint64(b.First()), uint8(b.Acked())}
	}
	return b.oldDirective()
}

// Founding returns the cluster UUID and the bootstrap stage in a DirectiveUUID. number is 0 for any other block.
func (b Block) Founding() (number uint64, step FoundingStep) {
	if d := b.Directive(); d.Kind == DirectiveUUID {
		return d.Value, FoundingStep(d.Arg)
	}
	return 0, 0
}

// Level returns the level in a DirectiveLevels, a DirectiveResultsReset or a DirectiveSchema, and 0 for any other block.
func (b Block) Level() uint8 {
	if d := b.Directive(); d.Kind == DirectiveLevels || d.Kind == DirectiveResultsReset || d.Kind == DirectiveSchema {
		return d.Arg
	}
	return 0
}

// Version returns the state machine version in a block that has a Level, and 0 for any other block.
func (b Block) Version() int {
	if b.Level() == 0 {
		return 0
	}
	return int(b.Directive().Value)
}

// ResetsResults reports whether the block is a DirectiveResultsReset.
func (b Block) ResetsResults() bool { return b.Directive().Kind == DirectiveResultsReset }

// Time returns the time in a DirectiveTime or a DirectiveTimeReset. ok is false for any other block.
func (b Block) Time() (unixNano int64, ok bool) {
	if d := b.Directive(); d.Kind == DirectiveTime || d.Kind == DirectiveTimeReset {
		return int64(d.Value), true
	}
	return 0, false
}
