package adminapi

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/wire"
)

// These administrative operations concern a node that is not a voter yet.
const (
	// ReachOp asks a node to dial another one. The answer is a Link.
	ReachOp = "reach"
	// JoiningOp tells a member that a node is waiting to be added, and why.
	JoiningOp = "joining"
)

// Joiner is a node that is waiting to be added or promoted.
type Joiner struct {
	Node   wire.NodeID `json:"node"`
	Addr   string      `json:"addr"`
	Reason string      `json:"reason"`
}

// Op returns the text of ReachOp or JoiningOp. It cuts a reason that is too long.
func (j Joiner) Op(name string) string {
	op := fmt.Sprintf("%s %d %s %s", name, j.Node, j.Addr, j.Reason)
	return op[:min(len(op), wire.AdminBytesMax)]
}

// ParseJoiner is the inverse of Joiner.Op. The name is "" if op is another operation, or is malformed.
func ParseJoiner(op string) (name string, j Joiner) {
	// The text ends up on an operator's terminal.
	words := strings.FieldsFunc(op, func(r rune) bool { return r <= ' ' || r > '~' })
	if len(words) < 3 || words[0] != ReachOp && words[0] != JoiningOp {
		return "", j
	}
	id, err := strconv.ParseUint(words[1], 10, 32)
	if err != nil || id == 0 {
		return "", j
	}
	return words[0], Joiner{wire.NodeID(id), words[2], strings.Join(words[3:], " ")}
}
