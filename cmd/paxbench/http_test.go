package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// get sends a GET request to a node's HTTP port.
func get(t *testing.T, addr, path string) (code int, body string) {
	t.Helper()
	r, err := (&http.Client{Timeout: 20 * time.Second}).Get("http://" + addr + path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, string(text)
}

// getUntil repeats a GET request until the status code is want. It fails the test after a minute.
func getUntil(t *testing.T, addr, path string, want int) (body string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		code, body := get(t, addr, path)
		if code == want {
			return body
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: after a minute still %d: %s", path, code, body)
		}
	}
}

// TestServeHTTP checks the HTTP endpoints of a node:
//   - /healthz succeeds without a quorum, so that a supervisor does not kill a node that is only waiting for its peers.
//   - /readyz fails without a quorum, so that a rolling restart does not move on too early.
//   - The metrics port does not serve profiles, because profiling slows a node down.
func TestServeHTTP(t *testing.T) {
	t.Parallel()
	c := founders(t, 3, 3)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--start", "auto", "--http", "127.0.0.1:0")
		if id == 0 {
			if code, body := get(t, c.servers[1].ready.HTTP, "/readyz"); code != http.StatusServiceUnavailable {
				t.Errorf("with one of three nodes running: %d %s", code, body)
			}
			if code, body := get(t, c.servers[1].ready.HTTP, "/healthz"); code != http.StatusOK {
				t.Errorf("with one of three nodes running: %d %s", code, body)
			}
		}
	}
	for _, s := range c.servers {
		getUntil(t, s.ready.HTTP, "/readyz", http.StatusOK)
	}
	addr := c.servers[1].ready.HTTP
	_, text := get(t, addr, "/metrics")
	for _, want := range []string{`paxbench_ready{cluster="7",node="1"} 1`,
		`paxbench_fsync_seconds_bucket{cluster="7",node="1",le="+Inf"}`, "go_goroutines", "process_open_fds"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
	if code, _ := get(t, addr, "/debug/pprof/"); code != http.StatusNotFound {
		t.Errorf("profiles: %d", code)
	}
	c.kill(2)
	c.kill(3)
	if body := getUntil(t, addr, "/readyz", http.StatusServiceUnavailable); !strings.Contains(body,
		"no leader is known") {
		t.Errorf("without a majority: %s", body)
	}
	if code, body := get(t, addr, "/healthz"); code != http.StatusOK {
		t.Errorf("without a majority: %d %s", code, body)
	}
	if code, _, errs := spawn(t, c.args(2, "--start", "auto", "--http", addr)...); code != exitRuntime ||
		!strings.Contains(errs, "--http: ") {
		t.Errorf("a port that is taken: exit %d, %s", code, errs)
	}
}
