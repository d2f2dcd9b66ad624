package result

import "github.com/paxbench/paxbench/engine"

// Node records one node's resource usage during the measurement, across all of its restarts. In an in-process cluster,
// the CPU time, heap size and GC count are for the entire process.
type Node struct {
	Node      int    `json:"node"`
	Auxiliary bool   `json:"auxiliary,omitempty"` // the node is only an acceptor and executes no commands
	CPU       int64  `json:"cpu_ns"`
	Restarts  uint64 `json:"restarts,omitempty"` // number of restarts; after each, the node replays its log
	Commands  uint64 `json:"commands"`           // commands executed
	Slots     uint64 `json:"slots,omitempty"`    // slots applied, including no-ops
	Fsyncs    uint64 `json:"fsyncs"`
	WALBytes  uint64 `json:"wal_bytes"`
	Elections uint64 `json:"elections"` // elections won
	// Handovers counts the times that the node gave up a group's leadership because it was degraded.
	Handovers uint64 `json:"handovers,omitempty"`
	Snapshots uint64 `json:"snapshots"` // snapshots written
	// SnapInstalls counts the snapshots that the node received because it was too far behind to catch up from the log.
	SnapInstalls uint64 `json:"snap_installs"`
	GCCount      uint64 `json:"gc_count"`
	HeapBytesMax uint64 `json:"heap_bytes_max"` // peak size of heap objects, including garbage
	DiskBytesMax int64  `json:"disk_bytes_max"` // peak size of the data directory, including preallocation

	// Learn is the time from the node's vote until it learned that the slot was chosen. It covers only the time since
	// the node's last restart.
	Learn Latency `json:"learn_ns"`

	// Activity describes the node's group in which requests spent the most time. After a restart, it covers one of the
	// node's processes. It is zero for other systems, older builds and old records.
	Activity engine.Activity `json:"activity,omitzero"`
	// PerCommand covers the time since the node's last restart. It is zero for other systems, older builds and old records.
	PerCommand engine.CommandStages `json:"per_command_ns,omitzero"`
	// Samples holds periodic readings, which show whether memory and disk use stay bounded.
	Samples []NodeSample `json:"samples,omitempty"`
}

// NodeSample is one reading of a node. If HeapBytes and GCCount are zero, the node did not answer.
type NodeSample struct {
	At        int64  `json:"at_ns"`
	HeapBytes uint64 `json:"heap_bytes"`
	GCCount   uint64 `json:"gc_count"` // garbage collections since the node's process started
	DiskBytes int64  `json:"disk_bytes"`
	Slots     uint64 `json:"slots,omitempty"` // slots applied since the node's process started
	Leads     bool   `json:"leads,omitempty"` // the node believed that it was the leader
}

// nodeSpan returns the time that the nodes' counters cover, which includes the drain.
func (r *Result) nodeSpan() int64 {
	if n := len(r.Intervals); n > 0 {
		return max(r.Throughput.Window, r.Intervals[n-1].Start+r.Intervals[n-1].Length)
	}
	return r.Throughput.Window
}
