package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// prometheusAnswer holds the fields of a Prometheus API response that these tests use.
type prometheusAnswer struct {
	Status, Error string
	Data          struct {
		Result []json.RawMessage
		Groups []struct {
			Rules []struct{ Name, Health, LastError, State string }
		}
	}
}

// ask calls the Prometheus API and stores the response in p.
func (p *prometheusAnswer) ask(t *testing.T, addr, path string) {
	t.Helper()
	*p = prometheusAnswer{}
	r, err := (&http.Client{Timeout: 20 * time.Second}).Get("http://" + addr + "/api/v1/" + path)
	if err != nil {
		p.Error = err.Error() // Prometheus may still be starting
		return
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(p); err != nil {
		p.Error = err.Error()
	}
}

// dashboardQueries returns the queries in deploy/dashboard.json, keyed by panel, with Grafana's variables filled in.
func dashboardQueries(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("../../deploy/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ RefID, Expr string }
		}
	}
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	queries := map[string]string{}
	for _, p := range board.Panels {
		for _, q := range p.Targets {
			const installation = `{job="$job",namespace="$namespace",cluster="$cluster"}`
			if strings.Count(q.Expr, installation) != strings.Count(q.Expr, "paxbench_") {
				t.Errorf("the panel %q mixes installations", p.Title)
			}
			if strings.Count(q.Expr, "job=") != strings.Count(q.Expr, installation) {
				t.Errorf("the panel %q is empty if the job has another name, as under Kubernetes", p.Title)
			}
			queries[p.Title+" "+q.RefID] = strings.NewReplacer("$job", "paxbench", "$namespace", "", "$cluster", "7",
				"$__rate_interval", "30s", "$__range", "5m").Replace(q.Expr)
		}
	}
	if len(queries) < 15 {
		t.Fatalf("only %d queries in the dashboard", len(queries))
	}
	return queries
}

// TestDeployedMonitoring loads the alert rules into a real Prometheus and runs every dashboard query while Prometheus
// scrapes a cluster that has lost a node. This catches misspelled metric names. Prometheus does not report them as
// errors: the panel just stays empty, and the alert never fires.
func TestDeployedMonitoring(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, name := range []string{"prometheus", "promtool"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("SKIPPED: no %s on this machine: 'apt install prometheus' has it. Alert rules and dashboard are not tested", name)
		}
	}
	c := founders(t, 3, 3)
	var targets []string
	for id := range wire.NodeID(3) {
		c.start(id+1, "--start", "auto", "--http", "127.0.0.1:0")
		targets = append(targets, c.servers[id+1].ready.HTTP)
	}
	for _, addr := range targets {
		getUntil(t, addr, "/readyz", http.StatusOK)
	}
	_, metrics := get(t, targets[0], "/metrics")

	dir := t.TempDir()
	file := func(name string, change func(string) string) string {
		text, err := os.ReadFile(filepath.Join("../../deploy", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), []byte(change(string(text))), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	rules := file("alerts.yml", func(s string) string { return s })
	config := file("prometheus.yml", func(s string) string {
		for i, addr := range targets {
			s = strings.Replace(s, fmt.Sprintf("n%d:7002", i+1), addr, 1)
		}
		return strings.ReplaceAll(s, "_interval: 5s", "_interval: 500ms")
	})
	if out, err := exec.Command("promtool", "check", "config", config).CombinedOutput(); err != nil ||
		!bytes.Contains(out, []byte("rules found")) {
		t.Fatalf("promtool: %v\n%s", err, out)
	}
	queries := dashboardQueries(t)
	alerts, err := os.ReadFile(rules)
	if err != nil {
		t.Fatal(err)
	}
	text := string(alerts)
	for _, q := range queries {
		text += q
	}
	for _, name := range regexp.MustCompile(`paxbench_[a-z_]+`).FindAllString(text, -1) {
		if !strings.Contains(metrics, name+"{") {
			t.Errorf("no node has the metric %s", name)
		}
	}

	listen := freeAddrs(t, 1)[0]
	var log bytes.Buffer
	prometheus := exec.Command("prometheus", "--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", listen)
	prometheus.Stderr = &log
	if err := prometheus.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		prometheus.Process.Kill()
		prometheus.Wait()
	})
	l := c.load()
	l.goesOn(t)
	c.kill(c.waitLeader().Leader%3 + 1)
	l.goesOn(t)

	empty := map[string]bool{"Connections refused A": true} // this test causes no refused connections
	var p prometheusAnswer
	deadline := time.Now().Add(2 * time.Minute)
	until := func(what string, ok func() bool) {
		t.Helper()
		for !ok() {
			if time.Now().After(deadline) {
				t.Fatalf("%s: %+v\n%s", what, p, log.String())
			}
			time.Sleep(200 * time.Millisecond)
		}
	}
	for panel, q := range queries {
		until(panel+": "+q, func() bool {
			p.ask(t, listen, "query?query="+url.QueryEscape(q))
			return p.Status == "success" && (len(p.Data.Result) > 0 || empty[panel])
		})
	}
	// alertActive reports whether the named alert is pending or firing, once Prometheus has evaluated every rule.
	alertActive := func(name string) bool {
		p.ask(t, listen, "rules")
		down, seen := false, 0
		for _, g := range p.Data.Groups {
			for _, r := range g.Rules {
				if r.Health == "err" {
					t.Fatalf("rule %s: %s", r.Name, r.LastError)
				}
				if r.Health == "ok" {
					seen++
				}
				down = down || r.Name == name && r.State != "inactive"
			}
		}
		return down && seen == strings.Count(string(alerts), "- alert: ")
	}
	until("a node is down", func() bool { return alertActive("PaxbenchNodeDown") })
	until("there is a leader", func() bool { return !alertActive("PaxbenchNoLeader") })
	for id := range c.servers {
		c.kill(id)
		break
	}
	until("no leader", func() bool { return alertActive("PaxbenchNoLeader") })
	for id := range c.servers {
		c.kill(id)
	}
	until("no node answers", func() bool { return alertActive("PaxbenchAllDown") })
}
