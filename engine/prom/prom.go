// Package prom exports a node's metrics through the Prometheus client library. It is separate so that package engine
// does not depend on that library. To use a different metrics library, read engine.Node.Measurements directly.
package prom

import (
	"github.com/paxbench/paxbench/engine"
	"github.com/prometheus/client_golang/prometheus"
)

// Prefix is the prefix of every metric name.
const Prefix = "paxbench_"

// New returns a collector for the metrics of node. A process that runs several nodes must give each one a label:
//
//	prometheus.WrapRegistererWith(prometheus.Labels{"node": "1"}, registry).MustRegister(prom.New(node))
func New(node *engine.Node) prometheus.Collector { return collector{node} }

type collector struct{ node *engine.Node }

func (c collector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, m := range c.node.Measurements() {
		var names, values []string
		if m.Label != "" {
			names, values = []string{m.Label}, []string{m.LabelValue}
		}
		desc := prometheus.NewDesc(Prefix+m.Name, m.Help, names, nil)
		switch m.Kind {
		case engine.Histogram:
			d := m.Distribution
			ch <- prometheus.MustNewConstHistogram(desc, d.Count, d.Sum, d.Buckets, values...)
		case engine.Counter:
			ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, m.Value, values...)
		default:
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, m.Value, values...)
		}
	}
}
