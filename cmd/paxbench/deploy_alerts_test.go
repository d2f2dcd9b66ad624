package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestDeployedAlertsSeeMissingPods checks that an alert fires when pods disappear, even though Prometheus then stops
// scraping them instead of marking them as down. No alert may fire for a member that was removed on purpose. Replicas that
// diverge must raise an alert too. A healthy neighbour must hide nothing, even if it has the same cluster ID.
func TestDeployedAlertsSeeMissingPods(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("SKIPPED: no promtool on this machine: 'apt install prometheus' has it")
	}
	rules, err := filepath.Abs("../../deploy/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "rule_files: [%q]\nevaluation_interval: 1m\ntests:\n", rules)
	for _, x := range []struct {
		name      string
		left      int // number of pods that cluster 7 still has after five minutes
		expected  int // value of paxbench_peers_expected after five minutes, or 0 for a build without that metric
		neighbour bool
		alert     string
	}{
		{"all is well", 3, 2, false, ""},
		{"a member was removed", 2, 1, false, ""},
		{"replicas diverge", 3, 2, false, "PaxbenchReplicasDiverged"},
		{"a node has set its log aside", 3, 2, false, "PaxbenchNodeRepaired"},
		{"a slow leader has handed over", 3, 2, false, "PaxbenchLeaderHandedOver"},
		{"memory is short", 3, 2, false, "PaxbenchMemoryNearlyFull"},
		{"disk space is short", 3, 2, false, "PaxbenchDiskNearlyFull"},
		{"the store is full", 3, 2, false, "PaxbenchStoreRefusesGrowth"},
		{"all is well beside neighbours", 3, 2, true, ""},
		{"only the neighbours have leaders", 3, 2, true, "PaxbenchNoLeader"},
		{"only the neighbours have all pods", 2, 2, true, "PaxbenchNodesMissing"},
		{"one pod is gone", 2, 2, false, "PaxbenchNodesMissing"},
		{"all pods are gone", 0, 2, false, "PaxbenchAllDown"},
		{"only the neighbours are left", 0, 2, true, "PaxbenchAllDown"},
	} {
		fmt.Fprintf(&b, "- name: %s\n  interval: 1m\n  input_series:\n", x.name)
		series := func(name string, cluster, node, before, after int) {
			values := fmt.Sprintf("%d+0x5 %d+0x10", before, after)
			if cluster == 7 && node > x.left {
				values = fmt.Sprintf("%d+0x5 stale", before)
			}
			fmt.Fprintf(&b, "  - {series: 'paxbench_%s{job=\"pods\",cluster=\"%d\",node=\"%d\"}', values: %s}\n", name,
				cluster, node, values)
		}
		for node := 1; node <= 3; node++ {
			series("ready", 7, node, 1, 1)
			series("peers_expected", 7, node, 2, x.expected)
		}
		if x.alert == "PaxbenchReplicasDiverged" {
			series("divergent_replicas", 7, 1, 0, 1)
		}
		if x.alert == "PaxbenchNodeRepaired" {
			series("repairs_unreviewed", 7, 1, 0, 1)
		}
		series("handovers_total", 7, 2, 1, 1) // an old handover raises no alert
		if x.alert == "PaxbenchLeaderHandedOver" {
			series("handovers_total", 7, 1, 0, 1)
		}
		if x.alert == "PaxbenchStoreRefusesGrowth" {
			series("groups_refusing_growth", 7, 1, 0, 1)
		}
		for resource, alert := range map[string]string{"memory": "PaxbenchMemoryNearlyFull", "disk": "PaxbenchDiskNearlyFull"} {
			const line = "  - {series: 'paxbench_resource_%s_bytes{cluster=\"7\",resource=%q}', values: %d+0x15}\n"
			free := 101
			if x.alert == alert {
				free = 99
			}
			fmt.Fprintf(&b, line+line, "free", resource, free, "warning", resource, 100)
		}
		if x.alert == "PaxbenchNoLeader" {
			series("groups_without_leader", 7, 1, 0, 1)
		}
		if x.neighbour {
			writeNeighbours(&b)
		}
		want := ""
		if x.alert != "" {
			want = fmt.Sprintf(`{labels: '{alertname="%s"}', value: 1}`, x.alert)
		}
		fmt.Fprintf(&b, "  promql_expr_test:\n  - {expr: 'group by (alertname) (ALERTS{alertstate=\"firing\"})', "+
			"eval_time: 12m, exp_samples: [%s]}\n", want)
	}
	file := filepath.Join(t.TempDir(), "test.yml")
	if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// writeNeighbours adds the series of healthy installations, each of which differs from the tested one in a single label.
func writeNeighbours(b *strings.Builder) {
	for _, labels := range []string{
		`job="pods",cluster="8"`, `job="staging",cluster="7"`, `job="pods",namespace="staging",cluster="7"`,
	} {
		for node := 1; node <= 3; node++ {
			for name, value := range map[string]int{"ready": 1, "peers_expected": 2, "groups_without_leader": 0} {
				fmt.Fprintf(b, "  - {series: 'paxbench_%s{%s,node=\"%d\"}', values: %d+0x15}\n", name, labels, node, value)
			}
		}
	}
}
