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
	scanBytesMax = 1 << 20 // a page ends with the entry that exceeds it; see kvclient.Client.ScanPage
)

type page struct {
	Entries []Entry `json:"entries"`
	Next    string  `json:"next,omitempty"` // the path and query of the next page
}

func (h *Handler) scan(ctx context.Context, r *request) (_ any, err error) {
	q, p := r.query, page{Entries: []Entry{}}
	limit := scanDefault
	if q.Has("limit") {
		if limit, err = strconv.Atoi(q.Get("limit")); err != nil || limit < 1 || limit > scanMax {
			return p, invalid("limit must be a number from 1 to %d", scanMax)
		}
	}
	entries, next, err := h.replica.ScanPage(ctx, q.Get("prefix"), q.Get("from"), limit)
	for _, e := range entries {
		p.Entries = append(p.Entries, EntryOf(e))
	}
	if next != "" {
		q = maps.Clone(q) // the request may be run again
		q.Set("from", next)
		p.Next = "/v1/scan?" + q.Encode()
	}
	return p, err
}
