package kvhttp

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

func (h *Handler) get(ctx context.Context, r *request) (any, error) {
	e, err := h.replica.Get(ctx, r.key)
	return EntryOf(e), withVersion(e.Version, err)
}

func (h *Handler) put(ctx context.Context, r *request) (any, error) {
	kv, err := h.writer(r.Header)
	if err != nil {
		return nil, err
	}
	o, err := r.options()
	var e Entry
	switch q := r.query; {
	case err != nil:
	case q.Has("old"):
		e.Version, err = kv.CompareAndSwap(ctx, r.key, append([]byte{}, q.Get("old")...), r.body)
	default:
		e.Version, err = kv.PutWith(ctx, r.key, r.body, o)
	}
	return e, withVersion(e.Version, err)
}

// DeletedKeys is the answer to the deletion of a prefix.
type DeletedKeys struct {
	Keys uint64 `json:"deleted_keys"`
}

func (h *Handler) delete(ctx context.Context, r *request) (any, error) {
	kv, err := h.writer(r.Header)
	if err != nil {
		return nil, err
	}
	o, err := r.options()
	var e Entry
	switch {
	case err != nil:
	case r.query.Has("prefix"):
		n, err := kv.DeletePrefix(ctx, r.key)
		return DeletedKeys{n}, err
	case o.IfVersion:
		e.Version, err = kv.DeleteIf(ctx, r.key, o.Version)
	default:
		e.Version, err = kv.Delete(ctx, r.key)
	}
	return e, withVersion(e.Version, err)
}

// options parses the parameters of a write.
func (r *request) options() (o kvclient.PutOptions, err error) {
	q := r.query
	if o.IfAbsent, o.IfVersion = q.Has("absent"), q.Has("version"); len(q) > 1 && (q.Has("old") || q.Has("prefix")) {
		return o, invalid("?old=VALUE and ?prefix cannot be combined with other parameters")
	}
	if o.IfVersion {
		if o.Version, err = strconv.ParseUint(q.Get("version"), 10, 64); err != nil {
			return o, invalid("?version=%.30s: need a whole number", q.Get("version"))
		}
	}
	if q.Has("ttl") {
		o.TTL, err = parseTTL(q.Get("ttl"))
	}
	return o, err
}

func parseTTL(text string) (time.Duration, error) {
	ttl, err := time.ParseDuration(text)
	if err != nil || ttl <= 0 {
		return 0, invalid("ttl %.30q: need a duration above 0 with its unit, such as 10s", text)
	}
	return ttl, nil
}

// withVersion adds the key's version to an error that describes the key's state.
func withVersion(version uint64, err error) error {
	if !errors.Is(err, kvclient.ErrMismatch) && !errors.Is(err, kvclient.ErrNotFound) {
		return err
	}
	r := refusalOf(err)
	r.Version = &version
	return r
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
