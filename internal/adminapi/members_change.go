package adminapi

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// ChangeMembers is a membership change.
type ChangeMembers = paxos.Change

// FormatChange returns the text that ParseChange reads.
func FormatChange(ch ChangeMembers) string {
	switch {
	case ch.Remove != 0:
		return fmt.Sprintf("remove %d", ch.Remove)
	case ch.Promote != 0:
		return fmt.Sprintf("promote %d", ch.Promote)
	case ch.Move.Node != 0:
		return fmt.Sprintf("move %d=%s", ch.Move.Node, ch.Move.Addr)
	case ch.ReadReplica:
		return fmt.Sprintf("add %d=%s replica", ch.Add.Node, ch.Add.Addr)
	}
	return fmt.Sprintf("add %d=%s", ch.Add.Node, ch.Add.Addr)
}

// ParseChange reads "add N=ADDR", "add N=ADDR replica", "promote N", "remove N" or "move N=ADDR".
func ParseChange(text string) (ch ChangeMembers, err error) {
	args := strings.Fields(text)
	id := func(s string) wire.NodeID {
		n, e := strconv.ParseUint(s, 10, 32)
		if e != nil || n == 0 {
			err = fmt.Errorf("node id %q: need a number of 1 or more", s)
		}
		return wire.NodeID(n)
	}
	if len(args) == 3 && args[0] == "add" && args[2] == "replica" {
		ch.ReadReplica = true
		args = args[:2]
	}
	switch {
	case len(args) == 2 && args[0] == "remove":
		ch.Remove = id(args[1])
	case len(args) == 2 && args[0] == "promote":
		ch.Promote = id(args[1])
	case len(args) == 2 && (args[0] == "add" || args[0] == "move"):
		node, addr, ok := strings.Cut(args[1], "=")
		if !ok {
			return ch, fmt.Errorf("node %q: need ID=HOST:PORT", args[1])
		}
		if m := (wire.Member{Node: id(node), Addr: addr}); args[0] == "add" {
			ch.Add = m
		} else {
			ch.Move = m
		}
	default:
		err = fmt.Errorf("members %s: need add ID=HOST:PORT [replica], promote ID, remove ID or move ID=HOST:PORT",
			strings.Join(args, " "))
	}
	return ch, err
}
