package engine

import (
	"time"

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

// bucketBounds holds the upper bounds of a Distribution's buckets. They range from a fast disk's fsync to a stall.
var bucketBounds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond,
	5 * time.Second, 10 * time.Second,
}

// totals holds a histogram's bucket counts since the node started. Unlike the quantiles in Latency, they are never
// reset.
type totals struct {
	buckets [len(bucketBounds) + 1]uint64 // not cumulative; the last bucket has no upper bound
	nanos   uint64
}

func (t *totals) add(nanos int64) {
	i := 0
	for i < len(bucketBounds) && nanos > int64(bucketBounds[i]) {
		i++
	}
	t.buckets[i]++
	t.nanos += uint64(nanos)
}

func (t *totals) plus(o totals) {
	for i, n := range o.buckets {
		t.buckets[i] += n
	}
	t.nanos += o.nanos
}

func (t *totals) distribution() *Distribution {
	d := &Distribution{Sum: time.Duration(t.nanos).Seconds(), Buckets: make(map[float64]uint64, len(bucketBounds))}
	for i, n := range t.buckets {
		d.Count += n
		if i < len(bucketBounds) {
			d.Buckets[bucketBounds[i].Seconds()] = d.Count
		}
	}
	return d
}

// sinceStart returns the histogram's totals since the node started.
func (h *histogram) sinceStart() totals {
	if h == nil {
		return totals{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.total
}

// Measurements returns the node's metrics in a stable order. It works even if the state machine hangs. If the node has
// several groups, their values are summed.
func (n *Node) Measurements() []Measurement {
	m := measurements{}
	n.measureGroups(&m)
	n.measureNode(&m)
	m.gauge("repairs_unreviewed", float64(len(n.repairs.Found())),
		"Repairs of this node's data, such as a log set aside, whose files the operator has yet to delete.")
	n.measureStores(&m)
	n.measureMemory(&m)
	n.headroom.measure(&m)
	n.measureMismatches(&m)
	m = append(m, Measurement{Name: "divergent_replicas", Kind: Gauge, Value: float64(n.admission.Divergent()),
		Help: "Replicas on other nodes whose state or results differ from this node's."})
	n.measurePeers(&m)
	return m
}

type measurements []Measurement

func (m *measurements) gauge(name string, v float64, help string) {
	*m = append(*m, Measurement{Name: name, Help: help, Kind: Gauge, Value: v})
}

func (m *measurements) counter(name string, v uint64, help string) {
	*m = append(*m, Measurement{Name: name, Help: help, Kind: Counter, Value: float64(v)})
}

func (m *measurements) histogram(name string, t totals, help string) {
	*m = append(*m, Measurement{Name: name, Help: help, Kind: Histogram, Distribution: t.distribution()})
}

// oneIf converts a condition to the value of a gauge.
func oneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// measureGroups appends the per-group metrics, summed over all groups.
func (n *Node) measureGroups(m *measurements) {
	var led, leaderless, recovering, replicas, removed, unsaved, full, inFlight, window, sessions, epoch float64
	var heard, applied, snapshots, lag wire.Slot
	var logMemory, snapshotBytes int64
	var queue, batch, log, quorum, apply, learn totals
	var sum Metrics
	for _, g := range n.groups {
		sum.add(g.counts())
		s := g.statusNow(nil, "")
		led += oneIf(s.Role == paxos.Leader.String())
		leaderless += oneIf(s.Leader == 0)
		recovering += oneIf(s.Suspect != "")
		replicas += oneIf(s.ReadReplica)
		removed += oneIf(s.Removed)
		unsaved += oneIf(s.SnapshotError != "")
		full += oneIf(s.LogFull)
		inFlight, window, sessions = inFlight+float64(s.InFlight), window+float64(s.Window),
			sessions+float64(s.Sessions)
		epoch = max(epoch, float64(s.Ballot.Counter()))
		heard, applied, snapshots, lag = heard+s.Heard, applied+s.Applied, snapshots+s.Snapshot, lag+s.lag()
		logMemory, snapshotBytes = logMemory+s.LogBytes-s.EvictedBytes, snapshotBytes+g.snapshots.Size()
		if g.id > 1 && g.stages == n.groups[0].stages {
			continue // all groups share one set of histograms, which is already counted
		}
		queue.plus(g.stages.queue.sinceStart())
		batch.plus(g.stages.batch.sinceStart())
		log.plus(g.stages.wal.sinceStart())
		quorum.plus(g.stages.quorum.sinceStart())
		apply.plus(g.stages.apply.sinceStart())
		learn.plus(g.stages.learn.sinceStart())
	}
	m.gauge("groups", float64(len(n.groups)), "Replicated logs of the node.")
	m.gauge("groups_led", led, "Groups that this node leads.")
	m.gauge("groups_without_leader", leaderless, "Groups with no leader known to this node.")
	m.gauge("groups_suspect", recovering,
		"Groups in which this node is recovering: it may have lost votes and does not vote.")
	m.gauge("groups_read_replica", replicas, "Groups in which this node is a read replica, and so has no vote.")
	m.gauge("groups_removed", removed, "Groups from which this node has been removed.")
	m.gauge("groups_snapshot_failing", unsaved, "Groups whose last snapshot could not be written.")
	m.gauge("groups_log_full", full, "Groups that accept no command until a snapshot frees log space.")
	m.gauge("epoch", epoch, "Ballot counter of the current leader; it increases with each election.")
	m.gauge("heard_slots", float64(heard), "Slots that this node knows to be chosen.")
	m.gauge("applied_slots", float64(applied), "Slots that the state machine has applied.")
	m.gauge("snapshot_slots", float64(snapshots), "Slots covered by the newest snapshot on disk.")
	m.gauge("lag_slots", float64(lag), "Slots that this node knows to be chosen but has not applied.")
	m.gauge("in_flight_slots", inFlight, "Slots proposed by this node and not chosen yet.")
	m.gauge("window_slots", window, "How many slots may be in flight now.")
	m.gauge("sessions", sessions, "Client sessions whose replies are kept.")
	m.gauge("log_memory_bytes", float64(logMemory), "Log held in memory.")
	m.gauge("snapshot_bytes", float64(snapshotBytes), "Size of the newest snapshot.")
	m.counter("slots_total", sum.Slots, "Slots applied since the start.")
	m.counter("commands_total", sum.Commands, "Commands executed since the start.")
	m.counter("repeats_total", sum.Repeats, "Duplicate blocks of commands answered from the session table.")
	m.counter("refused_total", sum.Refused,
		"Blocks that were chosen and not executed: their session is gone, or they are fenced or invalid.")
	m.counter("queries_total", sum.Queries, "Reads answered.")
	m.counter("lease_reads_total", sum.LeaseReads, "Reads answered by the leader's lease.")
	m.counter("busy_total", sum.Busy+n.server.Busy.Load(), "Commands and reads rejected because a queue was full.")
	m.counter("expired_total", sum.Expired, "Commands and reads rejected because their deadline had passed.")
	m.counter("elections_won_total", sum.Elections, "Elections that this node has won.")
	m.counter("handovers_total", sum.Handovers,
		"Times that this node gave up a group's leadership because its links, disk or CPU were slow.")
	m.counter("leads_lost_total", sum.LossesOfLead, "Times that this node has lost leadership.")
	m.counter("suspicions_total", sum.Suspicions, "Recoveries started because this node may have lost votes.")
	m.counter("heals_total", sum.Heals, "Recoveries completed, after which this node votes again.")
	m.counter("snapshots_total", sum.Snapshots, "Snapshots written.")
	m.counter("snapshots_received_total", sum.SnapInstalls, "Snapshots received from another node and installed.")
	m.counter("snapshots_sent_total", sum.SnapSent, "Snapshots sent to another node.")
	m.counter("peer_frames_lost_total", sum.PeerDropped,
		"Messages from other nodes dropped because this one is too busy.")
	m.histogram("queue_seconds", queue, "Leader: from a batch's first command until the batch was cut.")
	m.histogram("batch_seconds", batch, "Leader: building a batch.")
	m.histogram("log_seconds", log, "From handing records to the log until they are durable.")
	m.histogram("quorum_seconds", quorum, "Leader: from proposing a slot until it and all before it are chosen.")
	m.histogram("apply_seconds", apply, "Leader: from learning that a slot is chosen until its commands are answered.")
	m.histogram("learn_seconds", learn, "From voting for a slot until it is known to be chosen.")
}

// measureNode appends the node-wide metrics.
func (n *Node) measureNode(m *measurements) {
	about, files, net := n.about(nil), n.wal.Stats(), n.net.Stats()
	*m = append(*m, Measurement{Name: "build_info", Help: "The program's build; always 1.", Kind: Gauge,
		Label: "version", LabelValue: about.Version, Value: 1})
	m.gauge("ready", oneIf(n.Ready() == nil), "1 if the node is ready: Node.Ready.")
	m.gauge("log_waiting", oneIf(n.waiting.now.Load() != nil),
		"1 while the log waits for disk space or file descriptors; the node does not vote then.")
	m.gauge("log_write_seconds", time.Duration(about.WriteNanos).Seconds(),
		"Duration so far of the current log write; it keeps growing if the disk hangs.")
	m.gauge("log_disk_bytes", float64(about.LogDiskBytes), "Size of the log's files.")
	m.gauge("disk_free_bytes", float64(about.DiskFree), "Free space on the file system of the data directory.")
	m.gauge("disk_size_bytes", float64(about.DiskSize), "Size of the file system of the data directory.")
	m.gauge("certificate_from_seconds", float64(about.CertificateFrom),
		"Unix time at which the node's certificate became valid; 0 without TLS.")
	m.gauge("certificate_until_seconds", float64(about.CertificateUntil),
		"Unix time at which the node's certificate expires; 0 without TLS.")
	m.certificate(about.Certificate)
	cpu := n.cpu.Limit()
	m.gauge("cpu_limit_cores", cpu.Cores, "CPU limit of the node's cgroup; 0 if there is none.")
	m.counter("cpu_periods_total", uint64(cpu.Periods), "Periods of the CPU limit in which the cgroup has run.")
	m.counter("cpu_throttled_periods_total", uint64(cpu.ThrottledPeriods),
		"Periods in which the cgroup used up its CPU limit, and the kernel stopped it.")
	m.gauge("batch_interval_seconds", time.Duration(about.BatchIntervalNanos).Seconds(),
		"Least time between two small batches: the setting, or what the node has chosen under its CPU limit.")
	m.gauge("peers", float64(net.PeersIn), "Other nodes that are connected to this one.")
	m.gauge("clients", float64(net.Clients), "Clients that are connected.")
	m.counter("log_waits_total", n.waiting.times.Load(),
		"Times that the log had to wait for disk space or file descriptors.")
	m.counter("log_written_bytes_total", files.Bytes, "Bytes of records written to the log.")
	m.counter("sent_bytes_total", net.BytesSent, "Bytes sent to other nodes.")
	m.counter("received_bytes_total", net.BytesReceived, "Bytes received from other nodes.")
	m.counter("client_sent_bytes_total", net.ClientBytesSent, "Bytes sent to clients.")
	m.counter("client_received_bytes_total", net.ClientBytesReceived, "Bytes received from clients.")
	m.counter("dial_errors_total", net.DialErrors, "Connections to other nodes that could not be made.")
	m.counter("malformed_total", n.server.Invalid.Load()+n.invalid.Load(), "Malformed or misaddressed messages.")
	by := func(name, reason string, v uint64, help string) {
		*m = append(*m, Measurement{Name: name, Help: help, Kind: Counter, Label: "reason", LabelValue: reason,
			Value: float64(v)})
	}
	for i, v := range net.Dropped {
		by("frames_dropped_total", transport.Drop(i).String(), v, "Messages that were not sent.")
	}
	for i, v := range net.Rejections() {
		by("connections_rejected_total", transport.Reject(i).String(), v,
			"Connections that were rejected or closed by this node.")
	}
	m.histogram("fsync_seconds", n.fsync.sinceStart(), "Duration of the system call that makes the log durable.")
}

// measureMismatches appends a metric for each peer that is refused because of a different setting.
func (n *Node) measureMismatches(m *measurements) {
	list := n.admission.Mismatches()
	add := func(difference string, v float64) {
		*m = append(*m, Measurement{Name: "settings_mismatch", Kind: Gauge, Label: "difference", LabelValue: difference,
			Value: v, Help: "1 for each peer that is refused because one of its settings differs."})
	}
	for _, x := range list {
		add(x.Difference(), 1)
	}
	if len(list) == 0 {
		add("none", 0)
	}
}
