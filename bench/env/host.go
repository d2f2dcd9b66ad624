package env

// Host describes one machine that took part in a run.
type Host struct {
	Name  string `json:"name"`            // as the user gave it to ssh, or the name of a local network namespace
	Nodes []int  `json:"nodes,omitempty"` // the nodes that ran on it
	Load  bool   `json:"load,omitempty"`  // it generated load
	Info  Info   `json:"env"`

	// These probes ran before the load. They are zero if they were skipped.
	FsyncP50 int64 `json:"fsync_p50_ns,omitempty"`
	FsyncP99 int64 `json:"fsync_p99_ns,omitempty"`
	RTTP50   int64 `json:"rtt_p50_ns,omitempty"` // TCP round trip to the next host that has nodes

	// The CPU use during the measurement window, in cores.
	RunCores  float64 `json:"run_cores"`  // the run's own processes
	BusyCores float64 `json:"busy_cores"` // everything on the machine

	Failed string `json:"failed,omitempty"` // why the host was lost during the run
}
