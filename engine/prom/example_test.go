package prom_test

import (
	"log"
	"net/http"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/prom"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// This example serves an embedded node's metrics together with the program's own, and adds a readiness endpoint.
func ExampleNew() {
	var node *engine.Node // returned by engine.Open
	prometheus.MustRegister(prom.New(node))
	http.Handle("/metrics", promhttp.Handler())
	http.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := node.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:7002", nil))
}
