package kvhttp

import (
	"context"
	"net/http"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/openfiles"
)

// watchesMax leaves connections for other requests, because a watch keeps its own for good.
func watchesMax() int32 { return int32(min(4096, openfiles.Limit()/2)) }

// EndWatches ends all watches, and refuses new ones. A server that stops calls it, because a watch never finishes.
func (h *Handler) EndWatches() { h.endWatches() }

// watch streams one entry per line. If the watch fails, the last line is the error.
func (h *Handler) watch(w http.ResponseWriter, r *request) error {
	defer h.watches.Add(-1)
	if h.watches.Add(1) > watchesMax() || h.watching.Err() != nil {
		return engine.ErrBusy
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.watching, cancel)()
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise hold back the lines
	out := http.NewResponseController(w)
	if out.Flush() != nil || r.Method == http.MethodHead {
		return nil
	}
	for e, err := range h.kv.Watch(ctx, r.query.Get("prefix")) {
		if err != nil {
			_ = write(w, encode(refusalOf(err)))
		} else if write(w, encode(EntryOf(e))) != nil || out.Flush() != nil {
			break
		}
	}
	return nil
}
