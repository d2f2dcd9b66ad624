package result

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/reason"
)

// Bottleneck names what limited a run. It is the zero value in old records and if the run violated safety.
type Bottleneck struct {
	Limit   string `json:"limit"`             // one of the Limit constants
	Setting string `json:"setting,omitempty"` // the flag that is most likely to help, without its dashes
	Text    string `json:"text"`              // one sentence with the limit, the evidence and the advice

	// These fields name the largest stage of the operations that took the most time. They are empty without stages.
	Kind  string `json:"kind,omitempty"` // "write" or "read"
	Stage string `json:"stage,omitempty"`
	Group int    `json:"group,omitempty"` // the group in which requests spent the most time, if the nodes measure that
}

// These are the values of Bottleneck.Limit.
const (
	LimitDiskSync      = "disk_sync"
	LimitDiskBandwidth = "disk_bandwidth"
	LimitLink          = "link"
	LimitRoundTrip     = "round_trip"
	LimitNodeCPU       = "node_cpu"
	LimitStateMachine  = "state_machine"
	LimitGenerator     = "generator"
	LimitInflight      = "inflight"
	LimitFault         = "fault"
	LimitMemory        = "memory"
	LimitSnapshot      = "snapshot"
	LimitMachinePauses = "machine_pauses"
	LimitFollower      = "follower" // a node fell ever further behind
	LimitRate          = "rate"     // an open loop that keeps nothing busy
	LimitUnclear       = "unclear"
)

// saturated is the utilization from which a resource counts as used up.
const saturated = 0.8

// Explain sets r.Bottleneck and r.Tail from the figures in r, and adds the likely cause to the reason for a late generator. Call
// it once, when the rest of r is complete.
func (r *Result) Explain() {
	r.addReadSteps()
	r.Tail = r.diagnosis().tail()
	r.Bottleneck = r.bottleneck()
	if i := slices.Index(r.Validity.Codes, reason.GeneratorLate); i >= 0 {
		if slices.ContainsFunc(r.Validity.Codes, func(c reason.Code) bool { return c != reason.GeneratorLate && c.ByMachine() }) {
			// The reason ends with the latencies that still hold, but the other disturbance affects those too.
			r.Validity.Reasons[i], _, _ = strings.Cut(r.Validity.Reasons[i], "; ")
		}
		cause, advice := r.lateness()
		r.Validity.Reasons[i] += "; " + cause + "; " + advice
	}
}

// bottleneck finds the largest stage, and follows the measurements to its cause.
func (r *Result) bottleneck() Bottleneck {
	if r.Throughput.Ops == 0 {
		return unclear("nothing was acknowledged")
	}
	d := r.diagnosis()
	if d.stages.Mean == 0 {
		return cmp.Or(d.fault(), d.generatorLimit(), d.generator(), d.link(), d.cores(), d.distance(), d.others(),
			unclear("no link or CPU was saturated, and the stages of an operation were not measured"))
	}
	stage := d.largest(func(string) bool { return true })
	b := cmp.Or(d.fault(), d.throttled(throttledMostly),
		d.withFollower(d.withTail(d.alsoBatch(stage.Name, d.cause(stage.Name)))))
	b.Kind = d.kind
	b.Stage = stage.Name
	b.Group = int(d.at.Group)
	where := ""
	if r.Config.Groups > 1 && b.Group > 0 {
		where = fmt.Sprintf(" (cause measured in group %d)", b.Group)
	}
	b.Text = fmt.Sprintf("%s takes %s of a %s's %s%s: %s", stageSubjects[stage.Name], shareOf(*stage.Nanos, d.stages.Mean),
		d.kind, Duration(d.stages.Mean), where, b.Text)
	return b
}

var stageSubjects = map[string]string{
	"client": "waiting in the client", "network": "the network to the leader", "batch": "waiting for a batch",
	"disk": "the disk", "quorum": "waiting for a quorum", "apply": "the apply stage", "reply": "the reply",
	"unexplained": "unexplained time outside the nodes' stages",
}

// limit returns a Bottleneck whose setting is the first flag that advice names.
func limit(name, advice, format string, args ...any) Bottleneck {
	_, flag, _ := strings.Cut(advice, "--")
	flag, _, _ = strings.Cut(flag, " ")
	return Bottleneck{Limit: name, Setting: strings.TrimSuffix(flag, ","), Text: fmt.Sprintf(format, args...) + "; " + advice}
}

func unclear(why string) Bottleneck { return Bottleneck{Limit: LimitUnclear, Text: "unclear: " + why} }

func shareOf[T int64 | uint64 | float64](part, whole T) string {
	return wholePercent(min(float64(part)/float64(max(whole, 1)), 1))
}

// cores converts CPU time during the measurement and the drain to a number of cores.
func (r *Result) cores(nanos int64) float64 {
	return float64(nanos) / float64(max(r.nodeSpan(), 1))
}

// ownMachine advises how to give the load generator a machine of its own. Other hosts cannot reach nodes that the run
// starts on this machine, so those nodes have to move instead.
func (c *Config) ownMachine() string {
	switch {
	case c.Cluster == "inproc":
		return "move the nodes to other machines with --cluster process and --hosts"
	case c.Cluster == "remote" || c.elsewhere():
		return "give it a machine of its own with --load-hosts"
	}
	return "move the nodes to other machines with --hosts"
}

// lagging reports whether operations spent most of their time waiting to be sent.
func (r *Result) lagging() bool { return 2*r.Latency.Lag.Mean > r.Latency.Response.Mean }

// waitsForLink reports whether a shaped link's round trip explains most of an operation's time. Stale reads and reads
// under a lease do not cross the link. An operation that is clearly faster than a round trip cannot have crossed it.
func (r *Result) waitsForLink() bool {
	local, mean := r.Config.ReadMode == "stale" || r.Config.ReadMode == "lease", r.Latency.Response.Mean
	return r.Link != nil && (r.Config.Reads == 0 || !local) && 5*r.Link.RoundTrip >= 3*mean && 4*r.Link.RoundTrip <= 5*mean
}

// fewerBytes advises compression if the values allow it, and returns otherwise if not.
func (r *Result) fewerBytes(otherwise string) string {
	if c := &r.Config; c.Compress == "none" && c.ValueRatio < 1 {
		return "compress the batches with --compress s2"
	}
	return otherwise
}

// cpuInUse returns the share of this machine's CPU time that the run and everything else used. The processes' times leave
// out some of the kernel's work, which only the idle time shows. An idle time of zero may be unmeasured.
func (r *Result) cpuInUse() float64 {
	cores := r.cores(r.Env.OthersNanos) + r.Cost.CPU*r.Throughput.OpsPerSec/1e9 + r.GeneratorCores
	share := min(cores/float64(max(r.Env.Cores, 1)), 1)
	if idle := r.Figures["idle_share"]; len(idle) > 0 && idle[0] > 0 {
		if r.Config.Cluster == "remote" { // share includes the nodes, which may be on other machines
			return 1 - idle[0]
		}
		return max(share, 1-idle[0])
	}
	return share
}

// lateness returns what was measured about a late generator, and the remedy.
func (r *Result) lateness() (cause, advice string) {
	needed := r.GeneratorCores * float64(r.nodeSpan()) / float64(max(r.Throughput.Window, 1)) // with the drain's work
	switch {
	case r.generatorThrottled():
		return "its CPU limit stopped it", raiseGeneratorLimit
	case needed >= saturated*float64(max(r.Config.Generators, 1)):
		return fmt.Sprintf("it needed %.2f cores", needed), "lower --rate"
	case r.Pauses == nil:
		return "the cause is unclear", "see the CPU time of the generator's machine"
	}
	return "the machine's pauses do not explain that, and " + r.cpuWords(), r.freeCores()
}

func (r *Result) cpuWords() string {
	return wholePercent(r.cpuInUse()) + " of the machine's CPU time was in use"
}

// freeCores advises how to get more of this machine's CPU time. It names other programs only if they used a tenth of it.
func (r *Result) freeCores() string {
	if 10*r.cores(r.Env.OthersNanos) > float64(r.Env.Cores) {
		return "stop other programs, or " + r.Config.ownMachine()
	}
	return r.Config.ownMachine()
}
