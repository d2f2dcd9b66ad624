package kvhttp

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

func (h *Handler) get(ctx context.Context, r *request) (any, error) {
	e, err := h.kv.Get(ctx, r.key)
	return EntryOf(e), err
}

func (h *Handler) put(ctx context.Context, r *request) (_ any, err error) {
	kv, err := h.writer(r.Header)
	var e Entry
	switch q, absent := r.query, r.query.Get("absent"); {
	case err != nil:
	case q.Has("absent") && (q.Has("old") || absent != "" && absent != "true"):
		err = invalid("give either ?old=VALUE or ?absent")
	case q.Has("absent"):
		e.Version, err = kv.CompareAndSwap(ctx, r.key, nil, r.body)
	case q.Has("old"):
		e.Version, err = kv.CompareAndSwap(ctx, r.key, append([]byte{}, q.Get("old")...), r.body)
	default:
		e.Version, err = kv.Put(ctx, r.key, r.body)
	}
	return e, err
}

func (h *Handler) delete(ctx context.Context, r *request) (any, error) {
	kv, err := h.writer(r.Header)
	var e Entry
	if err == nil {
		e.Version, err = kv.Delete(ctx, r.key)
	}
	return e, err
}

// writer returns the client for a write, which has the request's idempotency key if there is one. The key may be bare,
// or a string in quotes as in RFC 9651.
func (h *Handler) writer(header http.Header) (_ *kvclient.Client, err error) {
	ids := header.Values("Idempotency-Key")
	if len(ids) == 0 {
		return h.kv, nil
	}
	id := ids[0]
	if strings.HasPrefix(id, `"`) {
		id, err = strconv.Unquote(id)
	}
	if len(ids) > 1 || id == "" || err != nil {
		return nil, invalid("the header Idempotency-Key is empty, repeated or wrongly quoted")
	}
	return h.kv.Once(id), nil
}
