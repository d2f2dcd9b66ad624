package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// TestMetricsReference checks that the reference page lists exactly the metrics of a running node, with their types and
// help texts.
func TestMetricsReference(t *testing.T) {
	t.Parallel()
	const file, header = "../../docs/reference/metrics.md", "| Metric | Type | Meaning |\n|---|---|---|\n"
	c := founders(t, 2, 2) // some metrics describe a peer
	c.start(2, "--bootstrap")
	c.start(1, "--bootstrap", "--kv-http", "127.0.0.1:0", "--http", "127.0.0.1:0")
	var metrics string
	testcluster.Eventually(t, "the first request has created its histogram", func() bool {
		get(t, c.servers[1].ready.KVHTTP, "/v1/kv/key")
		_, metrics = get(t, c.servers[1].ready.HTTP, "/metrics")
		return strings.Contains(metrics, "paxbench_kv_http_request_seconds")
	})
	var want strings.Builder
	family := regexp.MustCompile(`# HELP (paxbench_\w+) (.*)\n# TYPE \w+ (\w+)`)
	for _, m := range family.FindAllStringSubmatch(metrics, -1) {
		fmt.Fprintf(&want, "| `%s` | %s | %s |\n", m[1], m[3], m[2])
	}
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	intro, rows, _ := strings.Cut(string(page), header)
	if *update {
		if err := os.WriteFile(file, []byte(intro+header+want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if rows != want.String() {
		t.Errorf("%s is not current; run: go test ./cmd/paxbench -run TestMetricsReference -update", file)
	}
}
