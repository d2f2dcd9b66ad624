package peer

import (
	"encoding/binary"
	"fmt"

	"github.com/paxbench/paxbench/internal/aligned"
)

// Engines without native blocks store each operation as one log entry:
//
//	uvarint count | commands
//
// The count takes one byte for a single command, and lets every replica count the commands that it applies. Paxbench
// uses its own block format instead, which has a 32-byte header and a length before each command.

// AppendEntry appends the log entry for an operation.
func AppendEntry(dst []byte, o *Op) []byte {
	return append(binary.AppendUvarint(dst, uint64(o.Count)), o.Payload...)
}

// EntrySize returns an upper bound on the size of an operation's log entry.
func EntrySize(o *Op) int { return binary.MaxVarintLen32 + len(o.Payload) }

// Machine is a minimal state machine. It counts commands and keeps a running digest of the first eight bytes of each
// entry, where the load stores the operation's number. This costs a few nanoseconds per entry and nothing per command.
// Calls to Apply must not be concurrent, but State may be called from any goroutine.
type Machine struct {
	commands aligned.Uint64
	digest   aligned.Uint64
}

// Apply applies a log entry. It returns an error if the entry is malformed.
func (m *Machine) Apply(entry []byte) error {
	count, n := binary.Uvarint(entry)
	if n <= 0 || count == 0 || len(entry) < n+8 {
		return fmt.Errorf("peer: a log entry of %d bytes is not what was proposed", len(entry))
	}
	return m.Add(entry[n:], count)
}

// Add applies a block of count commands, given the first of them. It is for engines that decode blocks themselves.
func (m *Machine) Add(first []byte, count uint64) error {
	if len(first) < 8 {
		return fmt.Errorf("peer: a command of %d bytes is not what was proposed", len(first))
	}
	stamp := binary.LittleEndian.Uint64(first)
	const prime = 0x100000001b3 // the 64-bit FNV prime
	m.digest.Store((m.digest.Load() ^ stamp) * prime)
	m.commands.Add(count)
	return nil
}

// values is the table that queries read. It never changes, so no engine needs a lock to query it during Apply.
var values = func() map[uint64][]byte {
	m := map[uint64][]byte{}
	for key := range uint64(keys) {
		m[key] = fmt.Appendf(nil, "value-%010d", key)
	}
	return m
}()

const keys = 1024

// keyOf returns the key that a query asks for, which follows from the operation's number.
func keyOf(query []byte) uint64 { return binary.LittleEndian.Uint64(query) % keys }

// Query appends the 16-byte value of the query's key and the number of applied commands to dst. It may be called from
// any goroutine.
func (m *Machine) Query(dst, query []byte) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, values[keyOf(query)]...), m.Commands())
}

// Set restores the state from a snapshot.
func (m *Machine) Set(commands, digest uint64) {
	m.commands.Store(commands)
	m.digest.Store(digest)
}

// Digest returns the running digest.
func (m *Machine) Digest() uint64 { return m.digest.Load() }

// Commands returns the number of applied commands.
func (m *Machine) Commands() uint64 { return m.commands.Load() }

// State returns the command count and the digest. The two are consistent only while no entry is being applied.
func (m *Machine) State() State {
	return State{Commands: m.commands.Load(), Digest: fmt.Sprintf("%016x", m.digest.Load())}
}
