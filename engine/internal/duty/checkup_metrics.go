package duty

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/measure"
)

// MeasureData appends the metrics of the node's repairs, stores and memory budget.
func (c *Checkup) MeasureData(m *measure.List) {
	m.Gauge("repairs_unreviewed", float64(len(c.Repairs.Found())),
		"Repairs of this node's data, such as a log set aside, whose files the operator has yet to delete.")
	c.measureStores(m)
	c.measureMemory(m)
}

// measureStores appends the metrics of storeReport.
func (c *Checkup) measureStores(m *measure.List) {
	r := c.storeReport()
	m.Gauge("store_bytes", float64(r.Bytes), "Size of the state, as the quota counts it.")
	m.Gauge("store_disk_bytes", float64(r.DiskBytes), "Size of the files of the store on disk.")
	m.Gauge("store_keys", float64(r.Keys), "Keys that have a value.")
	m.Gauge("store_deleted_keys", float64(r.DeletedKeys), "Deleted keys that take space until a compaction.")
	m.Gauge("store_quota_bytes", float64(r.QuotaBytes), "Limit on the size of the state; 0 without a quota.")
	m.Gauge("store_quota_used_ratio", r.QuotaUsed, "Part of its quota that the fullest group uses.")
	m.Gauge("snapshot_room_bytes", float64(r.SnapshotRoom),
		"Free disk space that the next snapshot needs, such as one for a backup or a new peer.")
}

// measureMemory appends the metrics of the memory budget.
func (c *Checkup) measureMemory(m *measure.List) {
	parts := c.Memory().Parts
	for _, p := range parts {
		m.Add(measure.Metric{Name: "memory_budget_bytes", Label: "part", LabelValue: p.Name,
			Value: float64(p.Budget), Help: "Memory that a part of the node may use beside the state."})
	}
	for _, p := range parts {
		m.Add(measure.Metric{Name: "memory_used_bytes", Label: "part", LabelValue: p.Name,
			Value: float64(p.Used), Help: "Memory that a part of the node holds of its budget."})
	}
}

// MeasurePeers appends the metrics from which an alert can tell that a peer differs or is missing.
func (c *Checkup) MeasurePeers(m *measure.List) {
	c.measureMismatches(m)
	m.Gauge("divergent_replicas", float64(c.Admission.Divergent()),
		"Replicas on other nodes whose state or results differ from this node's.")
	peers := c.Node.Peers()
	unreachable := 0
	for _, id := range peers {
		if c.TCP != nil && c.TCP.PeerAddr(id) == "" {
			unreachable++
		}
	}
	m.Gauge("peers_expected", float64(len(peers)), "Other members and read replicas that this node knows of.")
	m.Gauge("peers_unreachable", float64(unreachable),
		"Other members and read replicas to which this node has no connection.")
	lags := c.Lags()
	for _, id := range peers {
		m.Add(measure.Metric{Name: "peer_lag_seconds", Label: "peer", LabelValue: fmt.Sprint(uint32(id)),
			Value: lags[id].Seconds,
			Help:  "Time since the oldest slot that a peer lacks was chosen, in the groups that this node leads."})
	}
}

// measureMismatches appends a metric for each peer that is refused because of a different setting.
func (c *Checkup) measureMismatches(m *measure.List) {
	list := c.Admission.Mismatches()
	add := func(difference string, v float64) {
		m.Add(measure.Metric{Name: "settings_mismatch", Label: "difference", LabelValue: difference,
			Value: v, Help: "1 for each peer that is refused because one of its settings differs."})
	}
	for _, x := range list {
		add(x.Difference(), 1)
	}
	if len(list) == 0 {
		add("none", 0)
	}
}
