package server

import (
	"errors"
	"strings"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// members handles the "members" admin operation. Without arguments it lists the members, and otherwise it makes the
// change described by args (see adminapi.ParseChange). It calls answer exactly once.
func (p *Port) members(g Group, args []string, answer func(wire.Status, any)) {
	if len(args) == 0 {
		answer(wire.StatusOK, g.Members(true))
		return
	}
	ch, err := adminapi.ParseChange(strings.Join(args, " "))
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
