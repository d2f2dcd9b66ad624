package kvhttp

import (
	"context"
	"maps"
	"strconv"
)

// Limits of a page of a scan.
const (
	scanDefault  = 1000 // entries
	scanMax      = 10_000
	scanBytesMax = 1 << 20 // a page ends with the entry that exceeds it
)

type page struct {
	Entries []Entry `json:"entries"`
	Next    string  `json:"next,omitempty"` // the path and query of the next page
}

func (h *Handler) scan(ctx context.Context, r *request) (_ any, err error) {
	q, p := r.query, page{Entries: []Entry{}}
	limit, size := scanDefault, 0
	if q.Has("limit") {
		if limit, err = strconv.Atoi(q.Get("limit")); err != nil || limit < 1 || limit > scanMax {
			return p, invalid("limit must be a number from 1 to %d", scanMax)
		}
	}
	for e, err := range h.replica.Scan(ctx, q.Get("prefix"), q.Get("from")) {
		if err != nil {
			return p, err
		}
		if len(p.Entries) == limit || size > scanBytesMax {
			q = maps.Clone(q) // the request may be run again
			q.Set("from", e.Key)
			p.Next = "/v1/scan?" + q.Encode()
			break
		}
		p.Entries, size = append(p.Entries, EntryOf(e)), size+len(e.Key)+len(e.Value)
	}
	return p, nil
}
