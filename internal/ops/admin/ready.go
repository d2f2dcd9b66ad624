// Package admin talks to a running cluster of the engine: it finds the members, and asks them for their status and
// metrics. The operator's commands and the benchmark both use it.
package admin

// Ready is the JSON line that a node prints on standard output once it is listening. The benchmark waits for this line,
// and other programs that start `paxbench serve` can do the same.
type Ready struct {
	Ready bool   `json:"ready"`
	Node  uint32 `json:"node"`
	Addr  string `json:"addr"`
	PID   int    `json:"pid"`
	// Pprof is the address at which the node serves profiles, if enabled.
	Pprof string `json:"pprof,omitempty"`
	HTTP  string `json:"http,omitempty"` // the address for metrics and health checks, if enabled
	// KVHTTP is the address of the key-value store's HTTP API, if enabled.
	KVHTTP string `json:"kv_http,omitempty"`
}
