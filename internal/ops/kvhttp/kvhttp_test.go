package kvhttp

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// api is the API of one node with two groups. Its network is in memory, so that a test can run in virtual time.
type api struct {
	*Handler
	t     *testing.T
	conns chan net.Conn
	close func()

	cluster *testcluster.Cluster[*engine.Node]
}

func (a *api) Addr() net.Addr { return &net.TCPAddr{} }
func (a *api) Close() error   { a.close(); return nil }

func (a *api) Accept() (net.Conn, error) {
	if c, ok := <-a.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// loopback is a connection that claims to have arrived at 127.0.0.1.
type loopback struct{ net.Conn }

func (loopback) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// withAPI runs test in virtual time.
func withAPI(t *testing.T, test func(*testing.T, *api)) { withNodes(t, 1, test) }

// withNodes is like withAPI, for a cluster of the given size. The API runs on the last node, and node 1 leads.
func withNodes(t *testing.T, nodes int, test func(*testing.T, *api)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, nodes, false, func(n testcluster.NodeConfig) (*engine.Node, error) {
			return engine.Open(engine.Config{Node: n.Node, Prefer: 1, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: true,
				Transport: n.Transport, Groups: 2, Logger: testcluster.Logger(t), SegmentBytes: 4 << 20,
				NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }})
		})
		a := &api{Handler: New(c.Nodes[wire.NodeID(nodes)], "kv.test", "example.com"), t: t, cluster: c, conns: make(chan net.Conn)}
		a.close = sync.OnceFunc(func() { close(a.conns) })
		server := &http.Server{Handler: a.Handler}
		go server.Serve(a)
		defer server.Shutdown(context.Background())
		defer a.EndWatches()
		test(t, a)
	})
}

// open sends a request line such as "GET /v1/scan", with headers on further lines, and then the body. It returns the
// response once its head has arrived.
func (a *api) open(head string, body func(io.Writer)) (*http.Response, *operation) {
	a.t.Helper()
	own, theirs := net.Pipe()
	a.conns <- loopback{theirs}
	line, headers, _ := strings.Cut(head+"\n", "\n")
	method, target, _ := strings.Cut(line, " ")
	go func() {
		fmt.Fprintf(own, "%s HTTP/1.1\r\nHost: kv.test\r\n%s\r\n", line, strings.ReplaceAll(headers, "\n", "\r\n"))
		body(own)
	}()
	r := &request{Request: httptest.NewRequest(method, target, nil)}
	_ = r.parse(httptest.NewRecorder()) // only to find the operation
	response, err := http.ReadResponse(bufio.NewReader(own), r.Request)
	if err != nil {
		a.t.Fatalf("%s: %v", head, err)
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{response.Body, own}
	return response, r.op
}

// exchange is like open, but checks the whole response. want is its status and a part of its body.
func (a *api) exchange(head string, body func(io.Writer), want string) http.Header {
	a.t.Helper()
	response, op := a.open(head, body)
	defer response.Body.Close()
	p, err := io.ReadAll(response.Body)
	status, part, _ := strings.Cut(want, " ")
	if err != nil || fmt.Sprint(response.StatusCode) != status || !strings.Contains(string(p), part) {
		a.t.Errorf("%s: %s %.200s, %v; want %s", head, response.Status, p, err, want)
	}
	if response.Request.Method != http.MethodHead {
		checkResponse(a.t, op, response.StatusCode, response.Header.Get("Content-Type"), string(p))
	}
	return response.Header
}

func text(s string) func(io.Writer) { return func(w io.Writer) { io.WriteString(w, s) } }

func (a *api) expect(head, body, want string) http.Header {
	a.t.Helper()
	if strings.HasPrefix(want, "200") && strings.HasPrefix(head, "POST") {
		var v any
		schema := at(spec(), "paths", "/v1/txn", "post", "requestBody", "content", "application/json", "schema")
		if err := errors.Join(json.Unmarshal([]byte(body), &v), conforms(v, schema)); err != nil {
			a.t.Errorf("the OpenAPI file does not allow %s: %v", body, err)
		}
	}
	return a.exchange(fmt.Sprintf("%s\nContent-Length: %d", head, len(body)), text(body), want)
}

// A request that the server does not fully understand must change nothing.
func TestRequests(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		a.expect("PUT /v1/kv/k\nIdempotency-Key: a\"b", "whole", `200 {"version":1}`)
		a.expect("PUT /v1/kv/k\nIdempotency-Key: \"a\\\"b\"", "whole", `200 {"version":1}`)
		for head, want := range map[string]string{
			"PUT /v1/kv/k\nIdempotency-Key: \"\"":           "400 empty",
			"PUT /v1/kv/k\nIdempotency-Key: \"a":            "400 quoted",
			"PUT /v1/kv/k\nContent-Range: bytes 4-4/5":      "400 Content-Range",
			"PUT /v1/kv/k\nContent-Encoding: gzip":          "415 Content-Encoding",
			"PUT /v1/kv/k\nIf-Match: *":                     "400 If-Match",
			"PUT /v1/kv/k\nOrigin: http://kv.test":          "403 web page",
			"PUT /v1/kv/k\nOrigin: http://localhost.test":   "403 web page",
			"DELETE /v1/kv/k\nOrigin: null":                 "403 web page",
			"PUT /v1/kv/k?old=other":                        "409 mismatch",
			"PUT /v1/kv/k?absent&old=whole":                 "400 cannot be combined",
			"POST /v1/kv/k":                                 "405 GET, HEAD, PUT, DELETE",
			"GET /v1/watch":                                 "400 no body",
			"GET /v2":                                       "400 no such path",
			"GET /v1/kv/k\nOrigin: http://localhost:3000":   "200 whole",
			"GET /v1/scan?limit=1\nX-Forwarded-For: ::1":    "200 whole",
			"GET /v1/kv/other\nContent-Encoding: Identity":  "404 not_found",
			"DELETE /v1/kv/other\nIdempotency-Key: another": "400 no body",
		} {
			a.expect(head, "x", want)
		}
		a.expect("DELETE /v1/kv/other\nIdempotency-Key: another", "", "404 not_found")
		a.exchange("PUT /v1/kv/k\nTransfer-Encoding: chunked", text("1\r\nx\r\nnonsense\r\n"), "400 broken")
		a.exchange("PUT /v1/kv/k\nTransfer-Encoding: chunked", text("200000\r\n"+strings.Repeat("x", 2<<20)), "413 too_large")
		a.exchange("PUT /v1/kv/k\nContent-Length: 1000000000000", text(""), "413 too_large")
		get := a.expect("GET /v1/kv/k", "", `200 "value":"whole","version":1`)
		if head := a.expect("HEAD /v1/kv/k", "", "200"); head.Get("Content-Length") != get.Get("Content-Length") {
			t.Errorf("HEAD: %v, GET: %v", head, get)
		}
		a.expect("HEAD /v1/kv/other", "", "404")
		a.expect("HEAD /v1/watch", "", "200")
		if n := testutil.ToFloat64(a.refusals.WithLabelValues("forbidden")); n != 3 {
			t.Errorf("the metric counts %v forbidden requests", n)
		}
	})
}

// A web page whose name resolves to the node must get nothing, whichever headers it adds.
func TestHostNames(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		for host, want := range map[string]int{
			"127.0.0.1:8001": 200, "192.0.2.1": 200, "[::1]:8001": 200, "LocalHost:8001": 200, "app.localhost": 200,
			"KV.test.:80": 200, "page.example:8001": 403, "localhost.page.example": 403, "127.0.0.1.page.example": 403,
			"page.kv.test": 403, "page": 403,
		} {
			for _, target := range []string{"GET /v1/scan", "HEAD /v1/watch"} {
				method, path, _ := strings.Cut(target, " ")
				r := httptest.NewRequest(method, path, nil)
				r.Host = host
				r.Header.Set("X-Forwarded-Host", "localhost")
				w := httptest.NewRecorder()
				a.ServeHTTP(w, r)
				if w.Code != want {
					t.Errorf("%s at %s: %d %s, want %d", target, host, w.Code, w.Body, want)
				}
			}
		}
	})
}

// A slow upload must succeed however long it takes. One that stalls or only trickles must end, even if it is refused.
func TestSlowBodies(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		var senders sync.WaitGroup
		defer senders.Wait()
		paced := func(parts, size int) func(io.Writer) {
			senders.Add(1)
			return func(w io.Writer) {
				defer senders.Done()
				for range parts {
					time.Sleep(5 * time.Second)
					if _, err := w.Write(make([]byte, size)); err != nil {
						return
					}
				}
			}
		}
		const head = "PUT /v1/kv/k\nContent-Length: 200000"
		a.exchange(head, paced(20, 10_000), `200 {"version":1}`)
		for _, body := range []func(io.Writer){paced(1, 199_999), paced(1000, 200)} {
			began := time.Now()
			if a.exchange(head, body, "408 timeout"); time.Since(began) > 2*pauseMax {
				t.Errorf("it ended after %v", time.Since(began))
			}
		}
		a.exchange("PUT /v1/kv/k?typo\nContent-Length: 5", text(""), "400 typo")
	})
}

// Requests must queue while memory is short, and be refused with Retry-After if that lasts. Uploads that use up their
// budget must not hold up small requests.
func TestBudgets(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		var writers sync.WaitGroup
		for i := range 1000 {
			writers.Go(func() { a.expect(fmt.Sprint("PUT /v1/kv/", i), "x", "200") })
		}
		writers.Wait()
		large := strings.Repeat("x", smallBodyMax+1)
		uploads := share{budget: &a.uploads}
		uploads.tryGrow(a.uploads.used.Room())
		a.expect("PUT /v1/kv/small", "x", "200")
		if h := a.expect("PUT /v1/kv/large", large, "503 too many requests"); h.Get("Retry-After") == "" {
			t.Errorf("no Retry-After in %v", h)
		}
		time.AfterFunc(queueTime/2, func() { uploads.keep(0) })
		a.expect("PUT /v1/kv/large", large, `200 {"version":1}`)
		work := a.fill(&a.work)
		a.expect("PUT /v1/kv/small", "x", "503 too many requests")
		a.expect("GET /v1/kv/large", "", "200")
		work.keep(0)
		a.fill(&a.answers)
		a.expect("GET /v1/kv/large", "", "503 too many requests")
		a.expect("GET /v1/kv/small", "", "200")
		a.expect("GET /v1/scan?prefix=small", "", "200")
		a.expect("PUT /v1/kv/small", "x", "200")
	})
}

// fill takes all the memory that q can get. No request may hold any.
func (a *api) fill(q *quota) *share {
	synctest.Wait()
	if q.used.Part.Used() != 0 {
		a.t.Error("a request has kept its share")
	}
	s := &share{budget: q}
	for s.tryGrow(1 << 10) {
	}
	return s
}

// Requests that hold the whole budget, and all need more, must not wait for each other.
func TestSharesGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &newMemory(budget.New(budget.Min, 1).HTTP).answers
		half := q.used.Room() / 2
		var requests sync.WaitGroup
		for range 2 {
			s := share{budget: q}
			s.tryGrow(half)
			requests.Go(func() {
				time.Sleep(time.Second)
				if err := s.take(t.Context(), 3*half/2); err != nil {
					t.Error(err)
				}
				s.keep(0)
			})
		}
		if requests.Wait(); q.used.Used() != 0 {
			t.Error("a request has kept its share")
		}
	})
}
