package kvhttp

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	requests *prometheus.HistogramVec
	refusals *prometheus.CounterVec
}

func newMetrics() metrics {
	return metrics{
		prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "paxbench_kv_http_request_seconds",
			Help:    "Duration of the key-value API's requests, including refused ones, by operation.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 4, 9)}, []string{"operation"}),
		prometheus.NewCounterVec(prometheus.CounterOpts{Name: "paxbench_kv_http_errors_total",
			Help: "Requests to the key-value API that ended in an error, by the error's code."}, []string{"code"}),
	}
}

// Register registers the API's metrics. conns returns the number of its connections.
func (h *Handler) Register(r prometheus.Registerer, conns func() int) {
	for _, code := range []string{"unavailable", "unknown"} { // rate() misses the first increase of a new series
		h.refusals.WithLabelValues(code)
	}
	r.MustRegister(h.requests, h.refusals,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "paxbench_kv_http_watches", Help: "Open watches over HTTP."},
			func() float64 { return float64(h.watches.Load()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "paxbench_kv_http_connections",
			Help: "Open connections to the key-value API."}, func() float64 { return float64(conns()) }))
}
