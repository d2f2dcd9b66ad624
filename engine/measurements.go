package engine

import (
	"time"

	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// MeasurementKind is the metric type of a Measurement.
type MeasurementKind int

const (
	Gauge     MeasurementKind = iota // a value that can go up and down
	Counter                          // a count that only increases, from the node's start
	Histogram                        // a Distribution accumulated since the node's start
)

// Measurement is one metric with its name, help text and type, so that you can export it with any monitoring library.
// Package engine/prom does this for Prometheus. Names and units follow the Prometheus conventions: seconds, bytes, and
// a _total suffix on counters.
type Measurement struct {
	Name string
	Help string
	Kind MeasurementKind

	// Label and LabelValue distinguish measurements with the same name. They are empty if the name is unique.
	Label, LabelValue string

	Value        float64       // set for gauges and counters
	Distribution *Distribution // set for histograms
}

// Distribution is a cumulative histogram of durations in seconds. Distributions can be summed across nodes and over
// time.
type Distribution struct {
	Count   uint64
	Sum     float64
	Buckets map[float64]uint64 // for each upper bound, the number of values at or below it
}

// Measurements returns the node's metrics in a stable order. It works even if the state machine hangs. If the node has
// several groups, their values are summed.
func (n *Node) Measurements() []Measurement {
	var m measure.List
	n.measureGroups(&m)
	n.measureNode(&m)
	n.checkup.MeasureData(&m)
	n.headroom.Measure(&m)
	n.checkup.MeasurePeers(&m)
	all := make([]Measurement, len(m))
	for i, x := range m {
		all[i] = Measurement{Name: x.Name, Help: x.Help, Kind: MeasurementKind(x.Kind), Label: x.Label,
			LabelValue: x.LabelValue, Value: x.Value, Distribution: (*Distribution)(x.Distribution)}
	}
	return all
}

// measureGroups appends the per-group metrics, summed over all groups.
func (n *Node) measureGroups(m *measure.List) {
	var led, leaderless, recovering, replicas, removed, unsaved, full, inFlight, window, sessions, epoch float64
	var heard, applied, snapshots, lag wire.Slot
	var logMemory, snapshotBytes int64
	var stages []measure.Stages
	var sum Metrics
	for _, g := range n.groups {
		sum.add(g.counts())
		s := g.statusNow(nil, "")
		led += measure.OneIf(s.Role == paxos.Leader.String())
		leaderless += measure.OneIf(s.Leader == 0)
		recovering += measure.OneIf(s.Suspect != "")
		replicas += measure.OneIf(s.ReadReplica)
		removed += measure.OneIf(s.Removed)
		unsaved += measure.OneIf(s.SnapshotError != "")
		full += measure.OneIf(s.LogFull)
		inFlight, window, sessions = inFlight+float64(s.InFlight), window+float64(s.Window),
			sessions+float64(s.Sessions)
		epoch = max(epoch, float64(s.Ballot.Counter()))
		heard, applied, snapshots, lag = heard+s.Heard, applied+s.Applied, snapshots+s.Snapshot, lag+s.lag()
		logMemory, snapshotBytes = logMemory+s.LogBytes-s.EvictedBytes, snapshotBytes+g.snapshots.Size()
		stages = append(stages, g.stages)
	}
	m.Gauge("groups", float64(len(n.groups)), "Replicated logs of the node.")
	m.Gauge("groups_led", led, "Groups that this node leads.")
	m.Gauge("groups_without_leader", leaderless, "Groups with no leader known to this node.")
	m.Gauge("groups_suspect", recovering,
		"Groups in which this node is recovering: it may have lost votes and does not vote.")
	m.Gauge("groups_read_replica", replicas, "Groups in which this node is a read replica, and so has no vote.")
	m.Gauge("groups_removed", removed, "Groups from which this node has been removed.")
	m.Gauge("groups_snapshot_failing", unsaved, "Groups whose last snapshot could not be written.")
	m.Gauge("groups_log_full", full, "Groups that accept no command until a snapshot frees log space.")
	m.Gauge("epoch", epoch, "Ballot counter of the current leader; it increases with each election.")
	m.Gauge("heard_slots", float64(heard), "Slots that this node knows to be chosen.")
	m.Gauge("applied_slots", float64(applied), "Slots that the state machine has applied.")
	m.Gauge("snapshot_slots", float64(snapshots), "Slots covered by the newest snapshot on disk.")
	m.Gauge("lag_slots", float64(lag), "Slots that this node knows to be chosen but has not applied.")
	m.Gauge("in_flight_slots", inFlight, "Slots proposed by this node and not chosen yet.")
	m.Gauge("window_slots", window, "How many slots may be in flight now.")
	m.Gauge("sessions", sessions, "Client sessions whose replies are kept.")
	m.Gauge("log_memory_bytes", float64(logMemory), "Log held in memory.")
	m.Gauge("snapshot_bytes", float64(snapshotBytes), "Size of the newest snapshot.")
	m.Counter("slots_total", sum.Slots, "Slots applied since the start.")
	m.Counter("commands_total", sum.Commands, "Commands executed since the start.")
	m.Counter("repeats_total", sum.Repeats, "Duplicate blocks of commands answered from the session table.")
	m.Counter("refused_total", sum.Refused,
		"Blocks that were chosen and not executed: their session is gone, or they are fenced or invalid.")
	m.Counter("queries_total", sum.Queries, "Reads answered.")
	m.Counter("lease_reads_total", sum.LeaseReads, "Reads answered by the leader's lease.")
	m.Counter("busy_total", sum.Busy+n.server.Busy.Load(), "Commands and reads rejected because a queue was full.")
	m.Counter("expired_total", sum.Expired, "Commands and reads rejected because their deadline had passed.")
	m.Counter("elections_won_total", sum.Elections, "Elections that this node has won.")
	m.Counter("handovers_total", sum.Handovers,
		"Times that this node gave up a group's leadership because its links, disk or CPU were slow.")
	m.Counter("leads_lost_total", sum.LossesOfLead, "Times that this node has lost leadership.")
	m.Counter("suspicions_total", sum.Suspicions, "Recoveries started because this node may have lost votes.")
	m.Counter("heals_total", sum.Heals, "Recoveries completed, after which this node votes again.")
	m.Counter("snapshots_total", sum.Snapshots, "Snapshots written.")
	m.Counter("snapshots_received_total", sum.SnapInstalls, "Snapshots received from another node and installed.")
	m.Counter("snapshots_sent_total", sum.SnapSent, "Snapshots sent to another node.")
	m.Counter("peer_frames_lost_total", sum.PeerDropped,
		"Messages from other nodes dropped because this one is too busy.")
	measure.AddStages(m, stages)
}

// measureNode appends the node-wide metrics.
func (n *Node) measureNode(m *measure.List) {
	about, files, net := n.about(nil), n.wal.Stats(), n.net.Stats()
	m.Add(measure.Metric{Name: "build_info", Help: "The program's build; always 1.",
		Label: "version", LabelValue: about.Version, Value: 1})
	m.Gauge("ready", measure.OneIf(n.Ready() == nil), "1 if the node is ready: Node.Ready.")
	m.Gauge("log_waiting", measure.OneIf(n.waiting.Active()),
		"1 while the log waits for disk space or file descriptors; the node does not vote then.")
	m.Gauge("log_write_seconds", time.Duration(about.WriteNanos).Seconds(),
		"Duration so far of the current log write; it keeps growing if the disk hangs.")
	m.Gauge("log_disk_bytes", float64(about.LogDiskBytes), "Size of the log's files.")
	m.Gauge("disk_free_bytes", float64(about.DiskFree), "Free space on the file system of the data directory.")
	m.Gauge("disk_size_bytes", float64(about.DiskSize), "Size of the file system of the data directory.")
	n.certificate.Measure(m)
	cpu := n.cpu.Limit()
	m.Gauge("cpu_limit_cores", cpu.Cores, "CPU limit of the node's cgroup; 0 if there is none.")
	m.Counter("cpu_periods_total", uint64(cpu.Periods), "Periods of the CPU limit in which the cgroup has run.")
	m.Counter("cpu_throttled_periods_total", uint64(cpu.ThrottledPeriods),
		"Periods in which the cgroup used up its CPU limit, and the kernel stopped it.")
	m.Gauge("batch_interval_seconds", time.Duration(about.BatchIntervalNanos).Seconds(),
		"Least time between two small batches: the setting, or what the node has chosen under its CPU limit.")
	m.Gauge("peers", float64(net.PeersIn), "Other nodes that are connected to this one.")
	m.Gauge("clients", float64(net.Clients), "Clients that are connected.")
	m.Counter("log_waits_total", n.waiting.Times.Load(),
		"Times that the log had to wait for disk space or file descriptors.")
	m.Counter("log_written_bytes_total", files.Bytes, "Bytes of records written to the log.")
	m.Counter("sent_bytes_total", net.BytesSent, "Bytes sent to other nodes.")
	m.Counter("received_bytes_total", net.BytesReceived, "Bytes received from other nodes.")
	m.Counter("client_sent_bytes_total", net.ClientBytesSent, "Bytes sent to clients.")
	m.Counter("client_received_bytes_total", net.ClientBytesReceived, "Bytes received from clients.")
	m.Counter("dial_errors_total", net.DialErrors, "Connections to other nodes that could not be made.")
	m.Counter("malformed_total", n.server.Invalid.Load()+n.invalid.Load(), "Malformed or misaddressed messages.")
	by := func(name, reason string, v uint64, help string) {
		m.Add(measure.Metric{Name: name, Help: help, Kind: measure.KindCounter, Label: "reason", LabelValue: reason,
			Value: float64(v)})
	}
	for i, v := range net.Dropped {
		by("frames_dropped_total", transport.Drop(i).String(), v, "Messages that were not sent.")
	}
	for i, v := range net.Rejected {
		by("connections_rejected_total", transport.Reject(i).String(), v,
			"Connections that were rejected or closed by this node.")
	}
	m.Histogram("fsync_seconds", n.disk.Fsync.SinceStart(), "Duration of the system call that makes the log durable.")
}
