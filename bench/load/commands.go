package load

import (
	"math/rand/v2"
)

// commands generates one client's commands. The sequence depends only on the seed and the client's number, not on how
// the commands are split into blocks or when they are sent. It is used by a single goroutine.
type commands struct {
	client int
	sm     SM
	values *Values
	reads  float64
	rng    *rand.PCG
	keys   sampler
	names  keyspace
	// The client uses only its share of the keys 0 to keyCount-1. See Part.
	part     Part
	keyCount uint32

	source *source // nil unless the commands come from a workload

	// Writes are numbered separately for each group, so that the writes in a block have consecutive numbers.
	numbers   []uint64 // the next write's number, indexed by group
	nullGroup int      // group that receives the next commands of a Null load; see rotate

	// The fields below describe the most recently generated command. The next method overwrites them.
	bytes []byte // the encoded log command or query
	key   uint32
	group int // zero-based group index
	read  bool
	stamp Stamp // set only for writes
	inLog bool  // true for a log command, false for a query

	readsInLog bool
	held       bool // the current command could not be sent yet, so the next method must not replace it
}

func newCommands(c *Config, client int) commands {
	rng := rand.NewPCG(c.Seed, uint64(c.Series)<<33|uint64(client))
	numbers := make([]uint64, max(c.Groups, 1))
	for i := range numbers {
		numbers[i] = uint64(c.Series) << seriesBits
	}
	return commands{
		client: client, numbers: numbers, sm: c.SM, values: &c.Values, reads: c.Reads, rng: rng,
		keys: newSampler(c.Dist, c.Keys, rng), readsInLog: c.ReadMode == ReadLog,
		names: c.keyspace(), part: c.Part, keyCount: uint32(c.Keys),
	}
}

// next generates a new command. If the current command could not be sent (see hold), next keeps that one instead.
// It returns false if the workload has failed.
func (g *commands) next() bool {
	if g.held {
		g.held = false
		return true
	}
	if g.source != nil {
		return g.nextOperation()
	}
	if g.sm == Null {
		g.group, g.inLog = g.nullGroup, true
		g.number()
		g.bytes = g.values.Append(g.bytes[:0], g.stamp)
		return true
	}
	g.key = g.part.ownKey(g.keys.next(), g.keyCount)
	if len(g.numbers) > 1 {
		g.group = int(g.names.groupOf(g.key, len(g.numbers))) - 1
	}
	g.read = g.reads > 0 && float(g.rng.Uint64()) < g.reads
	if g.read {
		g.inLog = g.readsInLog
		g.bytes = g.names.appendRead(g.bytes[:0], g.key, g.inLog)
		return true
	}
	g.inLog = true
	g.number()
	g.bytes = g.names.appendWrite(g.bytes[:0], g.key, g.values, g.stamp)
	return true
}

// number gives the current write its unique Stamp. The stamp encodes the client, the group and the write's sequence
// number in that group.
func (g *commands) number() {
	n := &g.numbers[g.group]
	g.stamp = NewStamp(g.client*len(g.numbers)+g.group, *n)
	*n++
}

// rotate selects the next group, round-robin, for commands that have no key. It is called after each batch of commands
// is sent.
func (g *commands) rotate() {
	if g.nullGroup++; g.nullGroup == len(g.numbers) {
		g.nullGroup = 0
	}
}

// hold marks the current command as unsent, so that g.next offers it again instead of generating a new one.
func (g *commands) hold() { g.held = true }

// KeySize is the size in bytes of a key.
const KeySize = 9

// AppendKey appends the name of key number i, which is "k" followed by eight hexadecimal digits.
func AppendKey(dst []byte, i uint32) []byte {
	const digits = "0123456789abcdef"
	return append(dst, 'k',
		digits[i>>28], digits[i>>24&15], digits[i>>20&15], digits[i>>16&15],
		digits[i>>12&15], digits[i>>8&15], digits[i>>4&15], digits[i&15])
}

// ParseKey is the inverse of AppendKey. ok is false if AppendKey could not have produced the name.
func ParseKey(key []byte) (i uint32, ok bool) {
	if len(key) != KeySize || key[0] != 'k' {
		return 0, false
	}
	for _, c := range key[1:] {
		switch {
		case c >= '0' && c <= '9':
			i = i<<4 | uint32(c-'0')
		case c >= 'a' && c <= 'f':
			i = i<<4 | uint32(c-'a'+10)
		default:
			return 0, false
		}
	}
	return i, true
}
