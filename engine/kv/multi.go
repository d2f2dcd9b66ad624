package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// A multi is a guarded operation on several keys (MultiOp in "Paxos Made Live", section 5.6). If all of its guards
// hold, it executes its first list of commands, and otherwise its second. The guards and the commands are evaluated
// atomically.

// MultiMax is the maximum number of guards in a multi, and of commands in each of its lists.
const MultiMax = 64

// GuardKind identifies the condition that a guard checks.
type GuardKind uint8

// The kinds of guards. Zero is none of them, so that a guard whose Kind was forgotten is refused.
const (
	GuardAbsent  GuardKind = iota + 1 // the key has no value
	GuardEquals                       // the key's value equals Value
	GuardVersion                      // the key's version equals Version; see the package's section on versions
	GuardPresent                      // the key has a value
)

// storedGuards lists the kinds by the numbers that they have in logs, so its order must never change.
var storedGuards = []GuardKind{GuardPresent, GuardAbsent, GuardEquals, GuardVersion}

// Guard is one condition of a multi. In a decoded guard, Key and Value alias the encoded command.
type Guard struct {
	Kind    GuardKind
	Key     []byte
	Value   []byte // used by GuardEquals
	Version uint64 // used by GuardVersion
}

// AppendMulti appends a command that executes the list then if all guards hold, and the list otherwise if they don't.
// Both lists contain encoded commands on single keys. A multi is malformed if it has more than MultiMax guards, or more
// than MultiMax commands in a list, or a guard without a kind or with a field that its kind does not use.
func AppendMulti(dst []byte, guards []Guard, then, otherwise [][]byte) []byte {
	dst = append(dst, byte(OpMulti))
	dst = binary.AppendUvarint(dst, uint64(len(guards)))
	for _, g := range guards {
		stored := slices.Index(storedGuards, g.Kind)
		unusedField := g.Version != 0 && g.Kind != GuardVersion || len(g.Value) != 0 && g.Kind != GuardEquals
		if stored < 0 || unusedField {
			stored = math.MaxUint8 // no store knows this kind
		}
		dst = append(dst, byte(stored))
		dst = wire.AppendCommand(dst, g.Key)
		switch g.Kind {
		case GuardEquals:
			dst = wire.AppendCommand(dst, g.Value)
		case GuardVersion:
			dst = binary.AppendUvarint(dst, g.Version)
		}
	}
	for _, list := range [][][]byte{then, otherwise} {
		dst = binary.AppendUvarint(dst, uint64(len(list)))
		for _, c := range list {
			dst = wire.AppendCommand(dst, c)
		}
	}
	return dst
}

// MultiResult is the decoded result of a multi.
type MultiResult struct {
	Held    bool     // all guards held, so Results belong to the first list
	Results [][]byte // one encoded result per executed command; these alias the input
}

// DecodeMultiResult decodes the result of an executed multi, whose status is StatusOK or StatusGuard. Use DecodeResult
// to read any other status.
func DecodeMultiResult(p []byte) (MultiResult, error) {
	r, err := DecodeResult(p)
	if err != nil || r.Status != StatusOK && r.Status != StatusGuard {
		return MultiResult{}, fmt.Errorf("%w: not the result of a multi that was executed (%v)", ErrMalformed, r.Status)
	}
	m, d := MultiResult{Held: r.Status == StatusOK}, decode(r.Value)
	n := d.Uvarint()
	for range min(n, MultiMax) {
		m.Results = append(m.Results, d.Bytes())
	}
	if n > MultiMax || d.end() != nil {
		return MultiResult{}, fmt.Errorf("%w: results of a multi", ErrMalformed)
	}
	return m, nil
}

// cutGuard splits a guard off p.
func cutGuard(p []byte) (g Guard, rest []byte, ok bool) {
	d := decode(p)
	if stored := int(d.Byte()); stored < len(storedGuards) {
		g.Kind = storedGuards[stored]
	}
	g.Key = d.Bytes()
	switch g.Kind {
	case GuardEquals:
		g.Value = d.Bytes()
	case GuardVersion:
		g.Version = d.Uvarint()
	}
	return g, d.Rest, !d.Bad && g.Kind != 0 && len(g.Key) <= KeyBytesMax
}

// cutCount splits a count of at most MultiMax off p.
func cutCount(p []byte) (n int, rest []byte, ok bool) {
	v, w := cutUvarint(p)
	if w <= 0 || v > MultiMax {
		return 0, nil, false
	}
	return int(v), p[w:], true
}

// cutList splits a list of commands off p. It fails if a command is malformed or is not about one key.
func cutList(p []byte) (list multiList, rest []byte, ok bool) {
	if list.n, p, ok = cutCount(p); !ok {
		return list, nil, false
	}
	rest = p
	for range list.n {
		var c []byte
		if c, rest, ok = cutBytes(rest); !ok || len(c) == 0 || !operations[c[0]].inMulti {
			return list, nil, false
		}
		if _, ok := DecodeCommand(c); !ok {
			return list, nil, false
		}
	}
	list.p = p[:len(p)-len(rest)]
	return list, rest, true
}

// multiList is a validated list of n encoded commands.
type multiList struct {
	n int
	p []byte
}

// all yields the commands.
func (l multiList) all(yield func(cmd []byte) bool) {
	for cmd, rest, ok := cutBytes(l.p); ok && yield(cmd); cmd, rest, ok = cutBytes(rest) {
	}
}

// checkMulti reports whether p, the bytes after the op, is a well-formed multi.
func checkMulti(p []byte) bool {
	_, _, ok := listsOf(p)
	return ok
}

// listsOf returns the two lists of a multi; p holds the bytes after the op. ok is false if the multi is malformed.
func listsOf(p []byte) (then, otherwise multiList, ok bool) {
	n, p, ok := cutCount(p)
	for ; ok && n > 0; n-- {
		_, p, ok = cutGuard(p)
	}
	if ok {
		then, p, ok = cutList(p)
	}
	if ok {
		otherwise, p, ok = cutList(p)
	}
	return then, otherwise, ok && len(p) == 0
}

// multiResultMax is the maximum size of the result of one command in a multi, excluding its value.
const multiResultMax = 32

// multi executes a well-formed multi; p holds the bytes after the op. It executes nothing if the block's reply has no
// space for the results, or if the writes could exceed the quota.
func (x *executor) multi(dst, p []byte) []byte {
	n, p, _ := cutCount(p)
	held := true
	needsAbsent := false
	for range n {
		var g Guard
		g, p, _ = cutGuard(p)
		held = held && g.holds(x.visible(x.current(g.Key)))
		needsAbsent = needsAbsent || g.Kind == GuardAbsent
	}
	list, p, _ := cutList(p)
	status := StatusOK
	if !held {
		list, _, _ = cutList(p)
		status = StatusGuard
	}
	if x.left < x.replyOf(list) {
		return appendResult(dst, StatusTooLarge, 0)
	}
	saved := x.limits
	if x.ceiling != 0 && needsAbsent && x.putsOnlyLocks(list) {
		x.limits = saved.raised(lockRoom)
	}
	if x.limited() && x.exceeds(x.growthOf(list)) {
		x.limits = saved
		return appendResult(dst, StatusQuota, 0)
	}
	x.left -= list.n * multiResultMax
	x.limits = limits{} // they must not refuse a part of the list
	dst = binary.AppendUvarint(appendResult(dst, status, 0), uint64(list.n))
	for cmd := range list.all {
		x.part = x.execute(x.part[:0], cmd)
		dst = wire.AppendCommand(dst, x.part)
	}
	x.limits = saved
	return dst
}

// replyOf returns the space that list needs in the block's reply. That includes the values that it gets,
// or other callers' results could displace a value that the list then overwrites.
func (x *executor) replyOf(list multiList) int {
	n := list.n * multiResultMax
	for cmd := range list.all {
		if op := Op(cmd[0]); !x.reservesValues() || op != OpGet && op != OpCAS {
			continue
		}
		size := len(x.visible(x.peekCurrent(keyOf(cmd))).value)
		for other := range list.all { // it may write the key first
			if bytes.Equal(keyOf(other), keyOf(cmd)) && Op(other[0]) != OpGet {
				size = max(size, len(other))
			}
		}
		n += size
	}
	return min(n, blockResultsMax)
}

// growthOf returns the most that the commands could add to the store's bytes.
func (x *executor) growthOf(list multiList) (sum uint64) {
	for cmd := range list.all {
		switch c, _ := DecodeCommand(cmd); c.Op {
		case OpPut, OpPutIf, OpCAS:
			sum += x.growth(x.peekCurrent(c.Key), c.Key, len(c.Value))
		case OpIncr:
			sum += x.growth(x.peekCurrent(c.Key), c.Key, 8)
		}
	}
	return sum
}

// putsOnlyLocks reports whether every value that list writes may be a lock.
func (x *executor) putsOnlyLocks(list multiList) bool {
	for cmd := range list.all {
		switch c, _ := DecodeCommand(cmd); c.Op {
		case OpPut, OpPutIf, OpCAS, OpIncr:
			if !x.mayBeLock(&c) {
				return false
			}
		}
	}
	return true
}

// holds reports whether it, the state of the guard's key, meets the guard.
func (g Guard) holds(it item) bool {
	switch g.Kind {
	case GuardPresent:
		return it.present
	case GuardAbsent:
		return !it.present
	case GuardEquals:
		return it.present && bytes.Equal(it.value, g.Value)
	default:
		return it.version == g.Version
	}
}

// WrittenKeys yields the keys that an encoded command names and may change. A multi's keys may be yielded more than once.
// It yields nothing for a prefix deletion, or for the commands that make keys expire.
func WrittenKeys(cmd []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		c, ok := DecodeCommand(cmd)
		if ok && c.Op == OpOnce {
			c, _ = DecodeCommand(c.Value)
		}
		if ok && operations[c.Op].writesKey {
			yield(c.Key)
		}
		if !ok || c.Op != OpMulti {
			return
		}
		n, p, _ := cutCount(c.Multi)
		for range n {
			_, p, _ = cutGuard(p)
		}
		for range 2 {
			var list multiList
			list, p, _ = cutList(p)
			for cmd := range list.all {
				if operations[cmd[0]].writesKey && !yield(keyOf(cmd)) {
					return
				}
			}
		}
	}
}
