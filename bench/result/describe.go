package result

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/internal/units"
)

// This file builds the sentences and table rows of a run's report.

// Title returns a one-line description of the cluster that was measured.
func (r *Result) Title() string {
	c := &r.Config
	where := map[string][2]string{
		"process": {"process", "processes"},
		"inproc":  {"node in this process", "nodes in this process"},
		"remote":  {"node of a running cluster", "nodes of a running cluster"},
		"sim":     {"simulated node", "simulated nodes"},
	}[c.Cluster]
	if where[0] == "" {
		where = [2]string{"node", "nodes"}
	}
	which := 1
	if c.Nodes == 1 {
		which = 0
	}
	parts := []string{fmt.Sprintf("%d %s", c.Nodes, where[which])}
	if c.elsewhere() {
		parts[0] += " on " + c.Extra["hosts"]
	}
	if c.foreign() {
		name := c.System
		if r.System != nil {
			name = strings.TrimSpace(r.System.Name + " " + r.System.Version)
		}
		return name + ", " + parts[0]
	}
	if mode, ok := map[string]string{"multi": "Multi-Paxos", "basic": "basic Paxos", "fast": "Fast Paxos"}[c.Mode]; ok {
		parts = append(parts, mode)
	}
	what := c.SM + " state machine"
	if r.Workload != nil {
		what = "workload " + r.Workload.Name
	}
	parts = append(parts, "fsync "+cmp.Or(c.Fsync, "-"), what)
	return strings.Join(parts, ", ")
}

// load describes how operations were issued.
func (r *Result) load() string {
	c := &r.Config
	api := "one completion per block"
	if c.API == "call" {
		api = "one completion per command"
	}
	clients := plural(uint64(c.Clients), "client")
	if c.Generators > 1 {
		api += fmt.Sprintf(", %d generators", c.Generators)
	}
	if r.Timeout > 0 {
		api += ", timeout " + time.Duration(r.Timeout).String()
	}
	if c.Rate == 0 {
		return fmt.Sprintf("closed loop, %s x %s in flight, %s", clients, Count(float64(c.Inflight)), api)
	}
	return fmt.Sprintf("open loop, %s operations/s, %s arrivals, %s, at most %s in flight each, %s",
		Count(c.Rate), c.Arrival, clients, Count(float64(c.Inflight)), api)
}

// data describes the values, keys and share of reads.
func (r *Result) data() string {
	c := &r.Config
	if w := r.Workload; w != nil {
		return fmt.Sprintf("the operations of %s, at version %d of the state machine; %s reads", w.Name, w.Version, c.ReadMode)
	}
	what := "values"
	if c.SM == "null" {
		what = "commands"
	}
	parts := []string{c.ValueSize + "-byte " + what}
	if strings.Contains(c.ValueSize, ":") {
		parts[0] = what + " of " + c.ValueSize + " bytes"
	}
	if c.ValueRatio > 0 && c.ValueRatio < 1 {
		parts[0] += fmt.Sprintf(", compressible to %g", c.ValueRatio)
	}
	if s := r.Store; s != nil && s.FoundValueBytes > 0 && strconv.Itoa(s.FoundValueBytes) != c.ValueSize {
		if c.Reads == 1 && s.Filled == 0 {
			parts = nil // the load wrote no value
		}
		parts = append(parts, fmt.Sprintf("stored values of about %s bytes", Count(float64(s.FoundValueBytes))))
	}
	if name := c.Extra["workload"]; name != "" {
		parts = slices.Insert(parts, 0, name)
	}
	if c.SM != "null" {
		parts = append(parts, fmt.Sprintf("%s keys %s", Count(float64(c.Keys)), c.Dist))
		if c.Reads > 0 {
			parts = append(parts, fmt.Sprintf("%.6g%% reads (%s)", 100*c.Reads, c.ReadMode))
		} else {
			parts = append(parts, "no reads")
		}
		parts = append(parts, r.storeWords()...)
	}
	return strings.Join(parts, ", ")
}

// engine describes the engine's settings.
func (r *Result) engine() string {
	c := &r.Config
	var parts []string
	if c.Groups > 1 {
		parts = append(parts, plural(uint64(c.Groups), "group"))
	}
	if c.BatchBytes == 0 {
		return strings.Join(slices.Concat(parts, []string{"settings of the running cluster"}, c.otherSettings()), ", ")
	}
	parts = append(parts, fmt.Sprintf("batches up to %s", Bytes(float64(c.BatchBytes))))
	if c.BatchDelay > 0 {
		parts = append(parts, "delay "+Duration(c.BatchDelay))
	}
	parts = append(parts, fmt.Sprintf("window %d slots", c.Window), "compression "+cmp.Or(c.Compress, "-"))
	if c.Procs > 0 {
		parts = append(parts, fmt.Sprintf("GOMAXPROCS %d per node", c.Procs))
	}
	return strings.Join(append(parts, c.otherSettings()...), ", ")
}

// Network describes the links between the nodes. It returns "" if they were not shaped.
func (c *Config) Network() string {
	bandwidth, rtt := c.Extra["link_bandwidth"], c.Extra["link_rtt"]
	if regions := c.Extra["regions"]; regions != "" {
		rtt = strings.TrimSuffix(strings.ReplaceAll(regions, "/", ", ")+", otherwise "+rtt, ", otherwise ")
	}
	clients := "clients' connections are not shaped"
	if at := c.Extra["clients_at"]; at != "" {
		clients = "clients beside node " + strings.ReplaceAll(at, "/", ", ")
	}
	if bandwidth+rtt == "" {
		return ""
	}
	if bandwidth != "" {
		bandwidth += "/s each way"
	}
	return fmt.Sprintf("links between nodes: %s, %s round trip; %s",
		cmp.Or(bandwidth, "no bandwidth limit"), cmp.Or(rtt, "loopback's"), clients)
}

// String describes how full the link was.
func (l *Link) String() string {
	text := significant(8*l.BytesPerSec/1e6) + " Mbit/s"
	if l.Utilization > 0 {
		text += ", " + significant(100*l.Utilization) + "% of its bandwidth"
	}
	if l.Amplification > 0 {
		text += "; " + significant(l.Amplification) + " bytes per follower for each byte of values written"
	}
	if l.RoundTrip > 0 {
		text += "; measured round trip " + Duration(l.RoundTrip)
	}
	return text
}

// MedianLink returns the link with the median rate, or the lower of the middle two. It ignores nil, and returns nil if
// there is no link.
func MedianLink(links []*Link) *Link {
	if links = slices.DeleteFunc(slices.Clone(links), func(l *Link) bool { return l == nil }); len(links) == 0 {
		return nil
	}
	slices.SortFunc(links, func(a, b *Link) int { return cmp.Compare(a.BytesPerSec, b.BytesPerSec) })
	return links[(len(links)-1)/2]
}

// span describes the length of the measurement and its seed.
func (r *Result) span() string {
	s := Duration(r.Throughput.Window)
	if r.Config.Warmup > 0 {
		s += " after " + Duration(r.Config.Warmup) + " of warm-up"
	}
	if r.Config.Settle > 0 {
		s += ", extended by up to " + Duration(r.Config.Settle) + " to settle"
	}
	if r.Config.Ops > 0 {
		s += ", limited to " + plural(r.Config.Ops, "operation")
	}
	if r.Partial {
		s += ", interrupted"
	}
	return s + fmt.Sprintf(", seed %d", r.Seed)
}

// hardware describes a machine, and optionally the disk that holds the logs.
func hardware(e *env.Info, disk bool) string {
	cores := plural(uint64(e.Cores), "core")
	if e.CPUQuota > 0 && e.CPUQuota < float64(e.Cores) {
		cores += fmt.Sprintf(" with a quota of %.3g", e.CPUQuota)
	}
	parts := []string{cores, cmp.Or(e.CPU, "-")}
	if e.MemoryBytes > 0 {
		parts = append(parts, Bytes(float64(e.MemoryBytes))+" memory")
	}
	parts = append(parts, e.OS+" "+e.Kernel)
	if disk && e.Disk.Type != "" {
		logs := "logs on " + e.Disk.Type
		switch {
		case e.Disk.Memory():
			logs += " in memory"
		case e.Disk.Volatile:
			logs += " without fsync (volatile)"
		}
		parts = append(parts, logs)
	}
	return strings.Join(parts, ", ")
}

// machine describes this machine and the build.
func (r *Result) machine() string {
	e := &r.Env
	parts := []string{hardware(e, !r.Config.elsewhere()), e.Go}
	if e.Version != "" {
		parts = append(parts, "paxbench "+e.Version)
	}
	if e.Commit != "" && !strings.HasSuffix(e.Version, e.Commit) {
		commit := "commit " + e.Commit[:min(len(e.Commit), 12)]
		if e.Modified {
			commit += " with local changes"
		}
		parts = append(parts, commit)
	}
	return strings.Join(parts, ", ")
}

// historyCoverage describes how much of the run the linearizability verdict covers.
func (r *Result) historyCoverage() string {
	h := r.Safety.History
	words := plural(uint64(h.Calls), "call") + " in order"
	if h.Dropped > 0 {
		words += ", " + Count(float64(h.Dropped)) + " more not recorded"
	}
	if h.Keys > 0 {
		keys := Count(float64(h.Keys + h.Undecided))
		if all := r.Config.Keys; all > h.Keys+h.Undecided {
			keys += " of " + Count(float64(all))
		}
		of := "the entire run"
		switch {
		case h.Cut == nil:
		case *h.Cut <= 0:
			of = "the warm-up only"
		case *h.Cut < r.Throughput.Window:
			of = fmt.Sprintf("the first %s of %s", Duration(*h.Cut), Duration(r.Throughput.Window))
		}
		if ops := plural(uint64(h.Ops), "operation"); r.Config.foreign() { // every key that was used is checked
			words = fmt.Sprintf("%s on %s, from %s", ops, plural(uint64(h.Keys), "key"), of)
		} else {
			words += fmt.Sprintf("; %s replayed from %s, on %s keys; %s keys checked by porcupine", ops, of, keys,
				Count(float64(h.Keys)))
		}
	}
	if h.Stale > 0 {
		words += fmt.Sprintf("; %s of %s returned outdated data", Count(float64(h.Behind)),
			plural(uint64(h.Stale), "stale read"))
	}
	return words
}

// SafetyWords describes the outcome of the safety checks: what happened to the acknowledged writes, and whether the
// history is linearizable.
func (r *Result) SafetyWords() string {
	s := &r.Safety
	lin := map[string]string{
		OK: "; the sampled history is linearizable", Violated: "; the sampled history is NOT linearizable",
		Unknown: "; whether the sampled history is linearizable could not be decided", Unchecked: "",
		Stale: "; the sampled history is linearizable except for the stale reads",
	}[s.Linearizable]
	if r.Config.foreign() {
		lin = strings.Replace(lin, "sampled ", "", 1)
	}
	if s.History != nil && (s.Linearizable == OK || s.Linearizable == Stale) {
		lin += " (" + r.historyCoverage() + ")"
	}
	lin += s.unread()
	if len(s.NotChecked) > 0 {
		lin += "; not checked: " + strings.Join(s.NotChecked, "; ")
	}
	if s.Verdict == Unchecked && r.Workload != nil {
		return "no violation was found" + lin
	}
	if s.Rejected > 0 && s.Lost+s.Duplicated+s.Wrong == 0 && !s.Diverged {
		return "the workload rejected " + plural(s.Rejected, "result") + lin
	}
	if s.Verdict == Unchecked {
		return "not checked" + lin
	}
	where := ""
	if len(s.Unread) > 0 {
		where = " from " + s.share()
	} else if s.Replicas > 0 {
		where = " from " + plural(uint64(s.Replicas), "replica")
	}
	if s.Verdict == OK {
		unknown := ""
		if s.Unknown > 0 {
			unknown = fmt.Sprintf(" (%s more had an unknown outcome and may be present)", Count(float64(s.Unknown)))
		}
		if r.Config.foreign() { // without a version per key, overwritten and repeated writes leave no trace
			return fmt.Sprintf("after %s acknowledged writes, each key's last value was read back: none lost%s%s",
				Count(float64(s.Acked)), unknown, lin)
		}
		if r.Workload != nil {
			return fmt.Sprintf("all %s acknowledged commands were executed once on each of %s, with equal results%s%s",
				Count(float64(s.Acked)), plural(uint64(s.Replicas), "replica"), unknown, lin)
		}
		return fmt.Sprintf("all %s acknowledged writes were read back%s: none lost, none duplicated%s%s",
			Count(float64(s.Acked)), where, unknown, lin)
	}
	found := []string{}
	for _, f := range []struct {
		n    uint64
		noun string
	}{{s.Lost, "lost"}, {s.Duplicated, "duplicated"}, {s.Wrong, "wrong in another way"}} {
		if f.n > 0 {
			found = append(found, Count(float64(f.n))+" "+f.noun)
		}
	}
	if s.Diverged {
		found = append(found, "replicas contradict each other")
	}
	return fmt.Sprintf("the audit read back %s acknowledged writes%s: %s%s", Count(float64(s.Acked)), where,
		cmp.Or(strings.Join(found, ", "), "see below"), lin)
}

// unread returns a clause that lists the members that were not read back, or "" if there are none.
func (s *Safety) unread() string {
	if len(s.Unread) == 0 {
		return ""
	}
	return "; NOT READ BACK: " + units.List(s.Unread, "; ", func(u Unread) string { return u.String() })
}

// String names the member and the reason why it was not read back.
func (u *Unread) String() string {
	name := fmt.Sprintf("node %d", u.Node)
	if u.Addr != "" {
		name += " (" + u.Addr + ")"
	}
	return name + ": " + u.Reason
}

// share describes how many of the replicas were read back, as in "2 of 3 replicas".
func (s *Safety) share() string {
	return fmt.Sprintf("%d of %s", s.Replicas, plural(uint64(s.Replicas+len(s.Unread)), "replica"))
}

// Short returns the verdict for use in a table cell. An OK verdict also gives the number of replicas read back, if some
// were not.
func (s *Safety) Short() string {
	if len(s.Unread) == 0 || s.Verdict != OK {
		return s.Verdict
	}
	return s.Verdict + ", " + s.share()
}

// Stage is one step that a batch goes through, with its description and latency.
type Stage struct {
	Name, Words string
	Latency     Latency
}

// Each returns the stages in the order in which a batch goes through them.
func (s *Stages) Each() []Stage {
	return []Stage{
		{"queue", "waiting at the leader for a batch", s.Queue}, {"batch", "building the batch", s.Batch},
		{"wal", "writing to the log and fsync", s.WAL},
		{"quorum", "from the proposal until a majority has it on disk", s.Quorum},
		{"apply", "executing and answering", s.Apply},
	}
}

// latencyRow returns the table row for a latency summary.
func latencyRow(name string, l Latency) []string {
	return []string{name, Duration(l.P50), Duration(l.P90), Duration(l.P99), Duration(l.P999), Duration(l.Max),
		Duration(l.Mean), Count(float64(l.Count))}
}

var latencyHead = []string{"", "p50", "p90", "p99", "p99.9", "max", "mean", "count"}

// faultRow returns the table row for a fault.
func (r *Result) faultRow(f *Fault) []string {
	name := strings.TrimSpace(f.Kind + " " + f.Target)
	if f.Params != "" {
		name += " " + strings.ReplaceAll(f.Params, ",", " ")
	}
	if len(f.Nodes) > 0 && f.Target != "" {
		name += " (node " + units.List(f.Nodes, ", ", strconv.Itoa) + ")"
	}
	afterRepair := "-"
	if f.Healed != Never {
		afterRepair = Duration(f.UnavailableAfterHeal)
	}
	return []string{name, Duration(f.At), Duration(f.Healed), Duration(r.OutageLength(f)),
		f.recovery(f.Recovered), afterRepair}
}

// recovery formats a recovery time. It returns "-" if there was no throughput before the fault to compare with.
func (f *Fault) recovery(nanos int64) string {
	if nanos == Never && f.RateBefore == 0 {
		return "-"
	}
	return Duration(nanos)
}

var faultHead = []string{"injected at", "repaired at", "outage", "95% of rate after", "first answer after repair"}

// faultColumns returns the head of the table of faults.
func (r *Result) faultColumns() []string {
	head := append([]string{""}, faultHead...)
	if !r.Injected() {
		head[1] = "began at"
		head[2] = "ended at"
	}
	return head
}

// faultNotes returns one line for each fault that has notes or a known leader before and after.
func (r *Result) faultNotes() (lines []string) {
	for i := range r.Faults {
		f := &r.Faults[i]
		var parts []string
		switch {
		case f.LeaderBefore != 0 && f.LeaderAfter != 0 && f.LeaderBefore != f.LeaderAfter:
			parts = append(parts, fmt.Sprintf("leadership moved from node %d to node %d", f.LeaderBefore,
				f.LeaderAfter))
		case f.LeaderBefore != 0 && f.LeaderBefore == f.LeaderAfter:
			parts = append(parts, fmt.Sprintf("node %d was the leader before and after", f.LeaderBefore))
		}
		if len(parts) > 0 && r.Config.Groups > 1 {
			parts[0] += " in group 1"
		}
		if f.OutageOf != "" {
			parts = append(parts, "the "+f.OutageOf+" had the longest outage")
		}
		parts = append(parts, f.Notes...)
		if len(parts) > 0 {
			lines = append(lines, fmt.Sprintf("%s at %s: %s", strings.TrimSpace(f.Kind+" "+f.Target), Duration(f.At),
				strings.Join(parts, "; ")))
		}
	}
	return lines
}

// cells returns the column names and values of the cost table. Both are nil if the cost is unknown.
func (c *Cost) cells() (names, values []string) {
	if *c == (Cost{}) {
		return nil, nil
	}
	if !c.hasCounts() {
		return []string{"cpu"}, []string{Duration(int64(c.CPU + 0.5))}
	}
	return []string{"cpu", "log", "network", "fsyncs", "messages", "allocations"},
		[]string{Duration(int64(c.CPU + 0.5)), Bytes(c.WALBytes), Bytes(c.NetBytes), share(c.Fsyncs), share(c.Messages),
			share(c.Allocs)}
}

// hasCounts reports whether anything but the CPU time was measured. Other systems report no counts.
func (c *Cost) hasCounts() bool { return *c != Cost{CPU: c.CPU} }

// share formats a count per operation. It formats a value below 0.1 as a frequency, such as "1 in 50".
func share(v float64) string {
	if v > 0 && v < 0.1 {
		return "1 in " + Count(1/v)
	}
	return significant(v)
}
