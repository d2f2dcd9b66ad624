package server

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// members handles the "members" admin operation. Without arguments it lists the members, and otherwise it makes the
// change described by args (see parseChange). It calls answer exactly once.
func (p *Port) members(g Group, args []string, answer func(wire.Status, any)) {
	if len(args) == 0 {
		answer(wire.StatusOK, g.Members(true))
		return
	}
	ch, err := parseChange(args)
	if err != nil {
		answer(wire.StatusInvalid, map[string]string{"error": err.Error()})
		return
	}
	done := func(err error) {
		if err == nil {
			answer(wire.StatusOK, g.Members(false))
			return
		}
		answer(changeStatus(err), map[string]string{"error": err.Error()})
	}
	if err := g.ChangeMembers(ch, done); err != nil {
		done(err)
	}
}

// changeStatus converts the error from a membership change to a wire status.
func changeStatus(err error) wire.Status {
	switch {
	case errors.Is(err, api.ErrNotLeader):
		return wire.StatusNotLeader
	case errors.Is(err, api.ErrBusy):
		return wire.StatusBusy
	case errors.Is(err, api.ErrClosed):
		return wire.StatusClosed
	case errors.Is(err, api.ErrUnknown):
		return wire.StatusUnknown
	}
	return wire.StatusInvalid
}

// parseChange reads "add N=ADDR", "add N=ADDR replica", "promote N", "remove N" or "move N=ADDR".
func parseChange(args []string) (ch paxos.Change, err error) {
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
