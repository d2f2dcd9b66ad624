// Package kvhttp serves the key-value store over HTTP and JSON. docs/kv.md describes the API.
package kvhttp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// Limits of the API.
const (
	requestTimeout = 10 * time.Second // for the cluster's answer, and again for sending it
	requestsMax    = 256              // in progress; each may hold a value
	watchesMax     = 256
	scanDefault    = 1000 // entries in a page
	scanMax        = 10_000
	scanBytesMax   = 1 << 20 // a page ends with the entry that exceeds it
)

// Entry is the JSON form of a key's state. A key or value that is not valid UTF-8 is in the base64 field instead.
type Entry struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	Version     uint64  `json:"version"`
	Deleted     bool    `json:"deleted,omitempty"`
}

// EntryOf returns the JSON form of e.
func EntryOf(e kvclient.Entry) Entry {
	j := Entry{Version: e.Version, Deleted: e.Deleted}
	j.Key, j.KeyBase64 = textOrBytes([]byte(e.Key))
	if !e.Deleted {
		j.Value, j.ValueBase64 = textOrBytes(e.Value)
	}
	return j
}

func textOrBytes(p []byte) (*string, []byte) {
	if !utf8.Valid(p) {
		return nil, p
	}
	return new(string(p)), nil
}

// A refusal is an error response.
type refusal struct {
	status  int
	Code    string `json:"code"`
	Message string `json:"error"`
}

func (r *refusal) Error() string { return r.Message }

func invalid(format string, args ...any) error {
	return &refusal{http.StatusBadRequest, "invalid", fmt.Sprintf(format, args...)}
}

func refusalOf(err error) *refusal {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r
	}
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case errors.Is(err, kvclient.ErrNotFound):
		return &refusal{http.StatusNotFound, "not_found", err.Error()}
	case errors.Is(err, kvclient.ErrMismatch):
		return &refusal{http.StatusConflict, "mismatch", err.Error()}
	case errors.Is(err, kvclient.ErrReused):
		return &refusal{http.StatusUnprocessableEntity, "reused", err.Error()}
	case errors.Is(err, kvclient.ErrKey):
		return &refusal{http.StatusBadRequest, "invalid", err.Error()}
	case tooLarge, errors.Is(err, engine.ErrTooLarge):
		return &refusal{http.StatusRequestEntityTooLarge, "too_large",
			fmt.Sprintf("the key and the value must fit in a command of %d bytes", wire.CommandBytesMax)}
	case errors.Is(err, engine.ErrUnknown):
		return &refusal{http.StatusGatewayTimeout, "unknown",
			"the write may or may not have been executed; it is safe to repeat only with an Idempotency-Key: " + err.Error()}
	}
	return &refusal{http.StatusServiceUnavailable, "unavailable", "not executed; try again, or at another node: " + err.Error()}
}

type handler struct {
	kv                *kvclient.Client
	requests, watches chan struct{} // hold a token for each one in progress
}

// New returns the API's handler. On a TLS connection, it requires a role in the client's certificate, which the server
// must have verified (see TLS).
func New(kv *kvclient.Client) http.Handler {
	return &handler{kv, make(chan struct{}, requestsMax), make(chan struct{}, watchesMax)}
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if err := h.serve(w, r); err != nil {
		refused := refusalOf(err)
		if refused.status == http.StatusServiceUnavailable {
			if r.Header.Get("Idempotency-Key") != "" {
				refused.Message = "an earlier request with this Idempotency-Key may have been executed, so keep the key; " +
					"this one was " + refused.Message
			}
			w.Header().Set("Retry-After", "1")
		}
		w.WriteHeader(refused.status)
		_ = send(w, refused) // an error means that the client is gone
	}
}

// send writes one line of JSON.
func send(w http.ResponseWriter, v any) error {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(requestTimeout))
	out := json.NewEncoder(w)
	out.SetEscapeHTML(false)
	return out.Encode(v)
}

// serve routes a request. It does not use http.ServeMux, which would rewrite keys such as "a//b".
func (h *handler) serve(w http.ResponseWriter, r *http.Request) error {
	key, isKey := strings.CutPrefix(r.URL.Path, "/v1/kv/")
	methods, params, tokens := "GET", "", h.requests
	switch {
	case isKey && key != "":
		if methods = "GET, PUT, DELETE"; r.Method == http.MethodPut {
			params = "old absent"
		}
	case r.URL.Path == "/v1/scan":
		params = "prefix from limit"
	case r.URL.Path == "/v1/watch":
		params, tokens = "prefix", h.watches
	default:
		return invalid("there is no such path: use /v1/kv/KEY, /v1/scan or /v1/watch")
	}
	if !slices.Contains(strings.Split(methods, ", "), r.Method) {
		w.Header().Set("Allow", methods)
		return &refusal{http.StatusMethodNotAllowed, "invalid", "this path allows " + methods}
	}
	if err := authorize(r); err != nil {
		return err
	}
	q, err := parameters(r, params)
	if err != nil {
		return err
	}
	select {
	case tokens <- struct{}{}:
		defer func() { <-tokens }()
	default:
		return engine.ErrBusy
	}
	if tokens == h.watches {
		return h.watch(w, r, q.Get("prefix"))
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	var answer any
	switch {
	case !isKey:
		answer, err = h.scan(ctx, q)
	case r.Method == http.MethodGet:
		var e kvclient.Entry
		e, err = h.kv.Get(ctx, key)
		answer = EntryOf(e)
	default:
		var e Entry
		e.Version, err = h.write(ctx, w, r, key, q)
		answer = e
	}
	if err == nil {
		_ = send(w, answer) // an error means that the client is gone
	}
	return err
}

// parameters parses the URL's query. It rejects what it does not understand, because a misspelled condition would
// otherwise turn a compare-and-swap into a plain write.
func parameters(r *http.Request, known string) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, invalid("the URL's query: %v", err)
	}
	for name, values := range q {
		if !slices.Contains(strings.Fields(known), name) || len(values) > 1 {
			return nil, invalid("unknown or repeated parameter %q; this request takes %q", name, strings.Fields(known))
		}
	}
	if r.Method != http.MethodGet && r.Header.Get("If-Match")+r.Header.Get("If-None-Match") != "" {
		return nil, invalid("If-Match and If-None-Match are not supported: use ?old=VALUE or ?absent")
	}
	return q, nil
}

func authorize(r *http.Request) error {
	if r.TLS == nil {
		return nil
	}
	need := certs.Write
	if r.Method == http.MethodGet {
		need = certs.Read
	}
	var who certs.Identity
	if len(r.TLS.PeerCertificates) > 0 {
		who, _ = certs.IdentityOf(r.TLS.PeerCertificates[0]) // after an error, who has no role
	}
	if who.Role < need {
		return &refusal{http.StatusForbidden, "forbidden", fmt.Sprintf("the certificate %v does not allow this: "+
			"use one with the role %v", who, need)}
	}
	return nil
}

func (h *handler) write(ctx context.Context, w http.ResponseWriter, r *http.Request, key string, q url.Values) (uint64, error) {
	ids := r.Header.Values("Idempotency-Key")
	if len(ids) > 1 || slices.Contains(ids, "") {
		return 0, invalid("the header Idempotency-Key is empty or repeated")
	}
	kv := h.kv.Once(r.Header.Get("Idempotency-Key"))
	if r.Method == http.MethodDelete {
		return kv.Delete(ctx, key)
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(2 * requestTimeout))
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, wire.CommandBytesMax))
	switch absent := q.Get("absent"); {
	case err != nil:
		return 0, err
	case q.Has("absent") && (q.Has("old") || absent != "" && absent != "true"):
		return 0, invalid("give either ?old=VALUE or ?absent")
	case q.Has("absent"):
		return kv.CompareAndSwap(ctx, key, nil, value)
	case q.Has("old"):
		return kv.CompareAndSwap(ctx, key, append([]byte{}, q.Get("old")...), value)
	}
	return kv.Put(ctx, key, value)
}

type page struct {
	Entries []Entry `json:"entries"`
	Next    string  `json:"next,omitempty"` // the path and query of the next page
}

func (h *handler) scan(ctx context.Context, q url.Values) (p page, err error) {
	limit, size := scanDefault, 0
	if q.Has("limit") {
		if limit, err = strconv.Atoi(q.Get("limit")); err != nil || limit < 1 || limit > scanMax {
			return p, invalid("limit must be a number from 1 to %d", scanMax)
		}
	}
	p.Entries = []Entry{}
	for e, err := range h.kv.Scan(ctx, q.Get("prefix"), q.Get("from")) {
		if err != nil {
			return p, err
		}
		if len(p.Entries) == limit || size > scanBytesMax {
			q.Set("from", e.Key)
			p.Next = "/v1/scan?" + q.Encode()
			break
		}
		p.Entries, size = append(p.Entries, EntryOf(e)), size+len(e.Key)+len(e.Value)
	}
	return p, nil
}

// watch streams one entry per line. If the watch fails, the last line is the error.
func (h *handler) watch(w http.ResponseWriter, r *http.Request, prefix string) error {
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := http.NewResponseController(w)
	_ = out.Flush()
	for e, err := range h.kv.Watch(r.Context(), prefix) {
		if err != nil {
			_ = send(w, refusalOf(err))
		} else if send(w, EntryOf(e)) != nil || out.Flush() != nil {
			break
		}
	}
	return nil
}
