package kvhttp

import (
	"context"
	"net/http"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/machine"
)

// watchesMax leaves connections for other requests, because a watch keeps its own for good.
func (h *Handler) watchesMax() int32 {
	return int32(min(budget.Scale(4096, hidden.In(h.node).Total), machine.FilesAvailable()/2))
}

// EndWatches ends all watches, and refuses new ones. A server that stops calls it, because a watch never finishes.
func (h *Handler) EndWatches() { h.endWatches() }

// watch streams one entry per line. If the watch fails, the last line is the error.
func (h *Handler) watch(w http.ResponseWriter, r *request) error {
	defer h.watches.Add(-1)
	if h.watches.Add(1) > h.watchesMax() || h.watching.Err() != nil {
		return engine.ErrBusy
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.watching, cancel)()
	out := &sender{w: w, memory: h.memory}
	position := r.query.Get("position")
	started := false
	start := func() {
		w.Header().Set("Content-Type", "application/x-ndjson")
		w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise hold back the lines
		started = out.flush() == nil && r.Method != http.MethodHead
	}
	if position == "" { // otherwise the status says whether the position is known
		if start(); !started {
			return nil
		}
	}
	idle := false
	for e, err := range h.kv.WatchFrom(ctx, r.query.Get("prefix"), position) {
		if err != nil && h.watching.Err() != nil {
			err = engine.ErrClosed
		}
		removed := h.checkMember(r)
		if removed != nil {
			err = removed
		}
		if !started && err != nil {
			return err
		} else if !started {
			start()
		}
		var line []byte
		switch {
		case err != nil && r.Context().Err() != nil: // the client has gone
		case err != nil:
			h.refusals.WithLabelValues(refusalOf(err).Code).Inc()
			line = encode(refusalOf(err))
		case e.Position == "":
			line = encode(EntryOf(e.Entry))
		case r.query.Has("position"):
			line = encode(Position{e.Position})
		case idle:
			line = []byte{' '} // a client that expects an entry on every line does not notice it
		}
		if idle = e.Position != ""; !started || h.writeLine(out, line) != nil || idle && out.flush() != nil {
			break
		}
		if removed != nil {
			break
		}
	}
	return nil
}

// writeLine sends a line of a watch. The line's page was charged after a wait, which bounds the number of long lines.
func (h *Handler) writeLine(out *sender, line []byte) error {
	if cost := answerCost(len(line)); cost > 0 {
		h.pages.Add(cost)
		defer h.pages.Add(-cost)
	}
	return out.write(line)
}

// Position is the JSON form of a watch's position.
type Position struct {
	Position string `json:"position"`
}
