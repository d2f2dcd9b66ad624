package prom_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/prom"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
)

// TestCollector checks that Prometheus accepts all metric names and labels, that histogram buckets are consistent, and
// that ResetMetrics does not reset the counters, which Prometheus would interpret as a restart.
func TestCollector(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	var nodes []*engine.Node
	for id := range wire.NodeID(2) { // two single-node clusters in one process
		id++
		n, err := engine.Open(engine.Config{
			Node: id, Cluster: 7, Members: map[wire.NodeID]string{id: "here:1"}, Dir: t.TempDir(), Bootstrap: true,
			Version:         "v1.2.3",
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() },
			Transport:       transport.NewLoopback(1).Node(id), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		nodes = append(nodes, n)
		labels := prometheus.Labels{"node": fmt.Sprint(id)}
		if err := prometheus.WrapRegistererWith(labels, registry).Register(prom.New(n)); err != nil {
			t.Fatal(err)
		}
	}
	if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
		t.Errorf("%v %v", err, problems)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g := nodes[0].Group(1)
	for nodes[0].Ready() != nil && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	for range 10 {
		if _, err := g.Propose(ctx, kv.AppendPut(nil, []byte("k"), []byte("v"))); err != nil {
			t.Fatal(err)
		}
	}
	g.ResetMetrics()
	for _, m := range nodes[0].Measurements() {
		switch d := m.Distribution; m.Name {
		case "commands_total":
			if m.Value != 10 {
				t.Errorf("%v commands", m.Value)
			}
		case "quorum_seconds", "fsync_seconds":
			if d.Count < 10 || d.Sum <= 0 || d.Buckets[10] > d.Count || d.Buckets[0.00005] > d.Buckets[10] {
				t.Errorf("%s: %+v", m.Name, d)
			}
		}
	}
	text, err := testutil.CollectAndFormat(prom.New(nodes[0]), expfmt.TypeTextPlain, prom.Prefix+"build_info",
		prom.Prefix+"ready")
	if err != nil || !strings.Contains(string(text), `paxbench_build_info{version="v1.2.3"} 1`) ||
		!strings.Contains(string(text), "paxbench_ready 1") {
		t.Errorf("%v\n%s", err, text)
	}
}
