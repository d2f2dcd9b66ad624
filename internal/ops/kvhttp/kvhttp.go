// Package kvhttp serves the key-value store over HTTP and JSON. docs/reference/kv-http.md and
// docs/reference/openapi.yaml describe the API.
package kvhttp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// RequestTimeout is how long a request waits for the cluster's answer, unless large writes are in progress.
const RequestTimeout = 10 * time.Second

// The writes in progress need time to cross the links between the nodes. A request allows for that at slowestLink bytes
// per second, up to a limit.
const (
	slowestLink       = 32 << 10
	requestTimeoutMax = 2 * time.Minute
)

// An operation is a method on a path.
type operation struct {
	name         string // the operationId in the OpenAPI file
	method, path string
	params       string
	bytes        int64                                                  // the memory that it may need besides its body
	run          func(*Handler, context.Context, *request) (any, error) // nil for a watch
}

const keyPath = "/v1/kv/{key}"

var operations = []operation{
	{"get", http.MethodGet, keyPath, "", wire.CommandBytesMax * 3 / 2, (*Handler).get}, // base64 adds a third
	{"put", http.MethodPut, keyPath, "old absent version ttl", 16 << 10, (*Handler).put},
	{"delete", http.MethodDelete, keyPath, "version prefix", 16 << 10, (*Handler).delete},
	{"txn", http.MethodPost, "/v1/txn", "", 16 << 10, (*Handler).txn},
	{"scan", http.MethodGet, "/v1/scan", "prefix from limit", 8 * scanBytesMax, (*Handler).scan},
	{"watch", http.MethodGet, "/v1/watch", "prefix position", 0, nil},
}

// request is a request that has been checked.
type request struct {
	*http.Request
	op    *operation
	key   string
	query url.Values
	body  []byte

	holder wire.NodeID // the node that the client's certificate names, or 0

	upload, work, answer share
}

// Handler serves the API. On a TLS connection, it requires a role in the client's certificate, which the server must
// have verified (see TLS).
type Handler struct {
	node        *engine.Node
	groups      int
	hosts       []string         // see New
	kv, replica *kvclient.Client // replica may be stale; see read

	*memory
	reading    *semaphore.Weighted // see readReplica
	readingMax int64

	writing aligned.Int64 // bytes of the writes that wait for the cluster
	metrics

	created atomic.Bool // see checkCreated

	watches    atomic.Int32
	watching   context.Context // ends with EndWatches
	endWatches context.CancelFunc
}

// New returns the API's handler. Without TLS, a request must name an IP address, localhost or one of hosts.
func New(node *engine.Node, hosts ...string) *Handler {
	part := hidden.In(node).HTTP
	h := &Handler{node: node, kv: kvclient.Local(node), replica: kvclient.LocalStale(node), metrics: newMetrics(),
		hosts: hosts, memory: newMemory(part), readingMax: part.Share() / 3}
	*hidden.In(h.kv) = &h.pages
	h.reading = semaphore.NewWeighted(h.readingMax)
	for node.Group(wire.GroupID(h.groups+1)) != nil {
		h.groups++
	}
	h.watching, h.endWatches = context.WithCancel(context.Background())
	return h
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, raw *http.Request) {
	began, r := time.Now(), &request{Request: raw}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	conn := http.NewResponseController(w)
	_ = conn.SetWriteDeadline(time.Time{}) // clears the deadline of the connection's last response
	if r.ContentLength != 0 {              // after a refusal, the server reads the rest of the body
		_ = conn.SetReadDeadline(began.Add(pauseMax))
	}
	err := r.parse(w)
	if err == nil {
		err = cmp.Or(h.checkHost(raw), h.checkMember(r), h.checkCreated())
	}
	if err == nil {
		err = h.serve(w, r)
	}
	if err != nil {
		h.refuse(w, r, refusalOf(err))
	}
	if r.op != nil && r.op.run != nil {
		h.requests.WithLabelValues(r.op.name).Observe(time.Since(began).Seconds())
	}
}

// checkCreated refuses all requests while the node waits for its cluster to be created.
func (h *Handler) checkCreated() error {
	if h.created.Load() {
		return nil
	}
	err := h.node.Ready()
	if errors.As(err, new(adminapi.NoClusterError)) {
		return refuse(http.StatusServiceUnavailable, "unavailable", "not executed: "+err.Error())
	}
	if err == nil || h.node.ClusterUUID() != "" {
		h.created.Store(true)
	}
	return nil
}

func (h *Handler) refuse(w http.ResponseWriter, r *request, refused *refusal) {
	h.refusals.WithLabelValues(refused.Code).Inc()
	if refused.status == http.StatusServiceUnavailable {
		if r.Header.Get("Idempotency-Key") != "" {
			refused.Message = "an earlier request with this Idempotency-Key may have been executed, so keep the key; " +
				"this one was " + refused.Message
		}
		w.Header().Set("Retry-After", "1")
	}
	if r.ContentLength != 0 && r.body == nil { // the server would otherwise wait for the body before it answers
		w.Header().Set("Connection", "close")
	}
	h.respond(w, refused.status, encode(refused))
}

// parse routes and checks the request. It does not use http.ServeMux, which would rewrite keys such as "a//b".
func (r *request) parse(w http.ResponseWriter) (err error) {
	path := r.URL.Path
	if key, ok := strings.CutPrefix(path, "/v1/kv/"); ok && key != "" {
		path, r.key = keyPath, key
	}
	var allowed []string
	for i := range operations {
		if op := &operations[i]; op.path == path {
			if allowed = append(allowed, op.method); op.method == http.MethodGet {
				allowed = append(allowed, http.MethodHead)
			}
			if r.op == nil && slices.Contains(allowed, r.Method) {
				r.op = op
			}
		}
	}
	if allowed == nil {
		return invalid("there is no such path: use /v1/kv/KEY, /v1/txn, /v1/scan or /v1/watch")
	}
	if r.op == nil {
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		return refuse(http.StatusMethodNotAllowed, "invalid", "this path allows "+w.Header().Get("Allow"))
	}
	need := certs.Write
	if r.op.method == http.MethodGet {
		need = certs.Read
	}
	if err := r.authorize(need); err != nil {
		return err
	}
	if err := refuseWebPages(r.Request); err != nil {
		return err
	}
	// Whatever is not understood is refused, because a misspelled condition would otherwise make a plain write.
	if r.query, err = url.ParseQuery(r.URL.RawQuery); err != nil {
		return invalid("the URL's query: %v", err)
	}
	for name, values := range r.query {
		if known := strings.Fields(r.op.params); !slices.Contains(known, name) || len(values) > 1 {
			return invalid("unknown or repeated parameter %q; this request takes %q", name, known)
		}
		if flag := name == "absent" || name == "prefix" && r.key != ""; flag && values[0] != "" && values[0] != "true" {
			return invalid("the parameter %s takes no value", name)
		}
	}
	if need == certs.Write && r.Header.Get("If-Match")+r.Header.Get("If-None-Match")+r.Header.Get("If-Unmodified-Since") != "" {
		return invalid("If-Match, If-None-Match and If-Unmodified-Since are not supported: use ?version=N or ?absent")
	}
	return nil
}

// serve reads the request's body, executes the request and sends the answer.
func (h *Handler) serve(w http.ResponseWriter, r *request) error {
	size, err := bodySize(w, r.Request)
	if err != nil {
		return err
	}
	if r.op.run == nil && size > 0 {
		return invalid("a watch takes no body")
	} else if r.op.run == nil {
		return h.watch(w, r)
	}
	r.upload.budget = &h.uploads
	r.work.budget = &h.work
	r.answer.budget = &h.answers
	defer func() {
		r.upload.keep(0)
		r.keep(0)
	}()
	if size > smallBodyMax {
		if err := r.upload.take(r.Context(), size); err != nil {
			return err
		}
	}
	if r.body, err = readBody(w, r.Request); err != nil {
		return err
	}
	if len(r.body) > 0 && r.op.method == http.MethodDelete {
		return invalid("DELETE takes no body: put its condition in the URL, as ?version=N")
	}
	p, err := h.execute(r)
	if removed := h.checkMember(r); removed != nil && r.op.method == http.MethodGet {
		return removed
	} else if removed != nil {
		return fmt.Errorf("%w: %v", engine.ErrUnknown, removed)
	}
	if err != nil {
		return err
	}
	r.keep(int64(len(p)))
	h.respond(w, http.StatusOK, p)
	return nil
}

// keep gives back the memory that a response of the given size does not need.
func (r *request) keep(bytes int64) {
	for _, s := range []*share{&r.answer, &r.work} {
		s.keep(bytes)
		bytes -= s.bytes
	}
}

// execute returns the encoded answer to a request.
func (h *Handler) execute(r *request) ([]byte, error) {
	size, timeout := int64(len(r.body)), RequestTimeout
	if r.op.method != http.MethodGet {
		if err := r.work.take(r.Context(), r.op.bytes+size); err != nil { // the engine charges its own copies
			return nil, err
		}
		if seconds := h.writing.Add(size) / slowestLink; seconds > 0 && h.hasLeader(r.Context()) {
			timeout = min(timeout+time.Duration(seconds)*time.Second, requestTimeoutMax)
		}
		defer h.writing.Add(-size)
	}
	withTimeout := context.WithTimeout
	if r.op.method == http.MethodDelete && r.query.Has("prefix") { // it takes any number of steps
		withTimeout = await.WithIdleTimeout
	}
	ctx, cancel := withTimeout(r.Context(), timeout)
	defer cancel()
	if r.op.method == http.MethodGet {
		return h.read(ctx, r)
	}
	answer, err := r.op.run(h, ctx, r)
	if err != nil {
		return nil, err
	}
	return encode(answer), nil
}

// hasLeader reports whether the node knows a leader. If not, its writes are not slow but stuck, and their clients should
// try another node soon.
func (h *Handler) hasLeader(ctx context.Context) bool {
	for l := range h.node.Group(1).Leadership(ctx) {
		return l.Leader != 0
	}
	return false
}

// encoded is an answer that encode has already returned.
type encoded []byte

// encode returns v as one line of JSON.
func encode(v any) []byte {
	if p, ok := v.(encoded); ok {
		return p
	}
	var line bytes.Buffer
	out := json.NewEncoder(&line)
	out.SetEscapeHTML(false)
	if err := out.Encode(v); err != nil {
		panic("BUG: kvhttp: " + err.Error())
	}
	return line.Bytes()
}

func (h *Handler) respond(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	out := sender{w: w, memory: h.memory}
	_ = out.write(body) // an error means that the client is gone
}
