package fault

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/internal/faultdisk"
)

// FaultKind names a kind of fault.
type FaultKind string

// The kinds of faults. WriteFaultHelp describes each of them.
const (
	Kill       FaultKind = "kill"
	Power      FaultKind = "power"
	Pause      FaultKind = "pause"
	Restart    FaultKind = "restart"
	Rolling    FaultKind = "rolling"
	Partition  FaultKind = "partition"
	Asym       FaultKind = "asym"
	Clients    FaultKind = "clients"
	SlowLink   FaultKind = "slow-link"
	SlowFsync  FaultKind = "slow-fsync"
	StallFsync FaultKind = "stall-fsync"
	FailFsync  FaultKind = "fail-fsync"
	DiskFull   FaultKind = "disk-full"
	Overload   FaultKind = "overload"
	PowerLoss  FaultKind = "power-loss"
	StallDisk  FaultKind = "stall-disk"
	Replace    FaultKind = "replace"
)

// need is the cluster feature that a kind of fault requires.
type need uint8

const (
	needNothing need = iota
	needNetwork      // proxies or packet filters
	needDisk         // Instrumented nodes
	needVolume       // a host.Volume for each node
)

// kind defines the syntax and the implementation of a kind of fault.
type kind struct {
	name        FaultKind
	help        string
	target      string // the default target, or "" if the kind takes none
	needsOthers bool   // the target must leave at least one node unaffected
	params      []string
	defaults    Params
	check       func(*Params) error
	need        need
	instant     bool // the +duration is optional; without it the fault is healed immediately

	inject func(*activeFault) error
	during func(*activeFault) error // optional; runs until it is time to heal the fault
	heal   func(*activeFault) error
}

// kinds lists every kind of fault. It is filled in by init to avoid an initialization cycle, because the functions in
// the table refer back to it.
var kinds []kind

func init() {
	kinds = []kind{
		{name: Kill, target: TargetLeader, inject: (*activeFault).kill, heal: (*activeFault).start,
			help: "Kills the target with SIGKILL, then restarts it on the same data. The kernel's page cache survives, " +
				"so this does not test whether writes reached the disk."},
		{name: Power, inject: (*activeFault).kill, heal: (*activeFault).start,
			help: "Kills all nodes at once with SIGKILL, then restarts them, so they must recover everything from " +
				"their files. Unlike a real power loss, this keeps unsynced writes in the page cache. To lose " +
				"those, use power-loss."},
		{name: PowerLoss, target: TargetAll, need: needVolume, inject: (*activeFault).powerOff,
			heal: (*activeFault).powerOn,
			help: "Cuts the target's power: its process dies, and its file system loses everything that was not " +
				"synced. The node restarts when the fault ends. Each node gets a loop-mounted ext4, which needs root."},
		{name: Pause, target: TargetLeader, inject: (*activeFault).pause, heal: (*activeFault).resume,
			help: "Suspends the target with SIGSTOP, then resumes it with SIGCONT. The process keeps its memory and " +
				"sockets, and does not notice time passing."},
		{name: Restart, target: TargetLeader, instant: true, inject: (*activeFault).stop, heal: (*activeFault).start,
			help: "Stops the target gracefully with SIGTERM, then restarts it. Without a duration, it restarts " +
				"immediately."},
		{name: Rolling, target: TargetAll, during: (*activeFault).roll, heal: (*activeFault).start,
			help: "Gracefully restarts the target nodes one at a time, spread over the duration, with the leader " +
				"last. Each restart waits until the previous node has caught up."},
		{name: Replace, target: TargetFollower, instant: true, inject: (*activeFault).kill, heal: (*activeFault).replace,
			help: "Kills the target for good. After the duration, if there is one, removes it from the members, and adds " +
				"an empty node at its address. The fault ends when the new node has received the state and votes."},
		{name: Partition, target: TargetLeader, needsOthers: true, params: []string{"how", "clients"},
			defaults: Params{How: proxy.Hold}, need: needNetwork,
			inject: (*activeFault).partition, during: (*activeFault).holdPartition, heal: (*activeFault).healNetwork,
			help: "Cuts all links between the target and the other nodes. Clients can still reach both sides, unless " +
				"clients=yes also cuts them off from the target."},
		{name: Asym, target: TargetLeader, needsOthers: true, params: []string{"dir", "how", "clients"},
			defaults: Params{How: proxy.Hold, Dir: dirOut}, need: needNetwork,
			inject: (*activeFault).asym, heal: (*activeFault).healNetwork,
			help: "Cuts the links in one direction only: from the target to the other nodes (dir=out), or from them " +
				"to the target (dir=in)."},
		{name: Clients, target: TargetLeader, params: []string{"dir", "how"},
			defaults: Params{How: proxy.Hold, Dir: dirBoth}, need: needNetwork,
			inject: (*activeFault).isolate, heal: (*activeFault).healNetwork,
			help: "Cuts the target off from the clients. The nodes can still reach each other."},
		{name: SlowLink, target: TargetAll, params: []string{"latency", "jitter", "bandwidth", "reset", "clients"},
			check: checkSlowLink, need: needNetwork,
			inject: (*activeFault).slowLink, during: (*activeFault).resetLinks, heal: (*activeFault).healNetwork,
			help: "Degrades both directions of the links between the target and the other nodes. latency and jitter " +
				"add delay, bandwidth limits throughput, and reset drops connections at random. At least one of " +
				"them is required."},
		{name: StallDisk, target: TargetLeader, need: needVolume, inject: (*activeFault).freeze,
			heal: (*activeFault).thaw,
			help: "Freezes the target's file system, so that every write blocks until the fault ends. It works with " +
				"every system. Each node gets a loop-mounted ext4, which needs root."},
		{name: SlowFsync, target: TargetLeader, params: []string{"latency"},
			defaults: Params{Latency: 20 * time.Millisecond}, need: needDisk,
			inject: (*activeFault).breakDisk, heal: (*activeFault).repairDisk,
			help: "Makes each fsync on the target take longer."},
		{name: StallFsync, target: TargetLeader, need: needDisk, inject: (*activeFault).breakDisk,
			heal: (*activeFault).repairDisk,
			help: "Blocks every fsync on the target until the fault ends, like a hung disk. The process keeps running."},
		{name: FailFsync, target: TargetLeader, need: needDisk, inject: (*activeFault).breakDisk,
			heal: (*activeFault).repairDisk,
			help: "Makes fsync on the target fail with EIO. The node no longer knows what is on its disk, so it must " +
				"exit with an error. It is restarted when the fault ends."},
		{name: DiskFull, target: TargetLeader, params: []string{"full"}, defaults: Params{Full: faultdisk.FullWrite},
			need:   needDisk,
			inject: (*activeFault).breakDisk, heal: (*activeFault).repairDisk,
			help: "Makes disk writes on the target fail with ENOSPC. The node rejects writes, keeps its data, and " +
				"resumes when space is available again."},
		{name: Overload, params: []string{"x"}, defaults: Params{Factor: 2},
			help: "Multiplies the open loop's rate by x. The cluster itself is not touched."},
	}
}

func checkSlowLink(p *Params) error {
	if p.Latency == 0 && p.Jitter == 0 && p.Bandwidth == 0 && p.Reset == 0 {
		return fmt.Errorf("slow-link needs a parameter, such as latency=5ms, jitter=2ms, bandwidth=1MiB or reset=500ms")
	}
	return nil
}

// kindOf returns the kind with the given name, or nil if there is none.
func kindOf(name FaultKind) *kind {
	i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
	if i < 0 {
		return nil
	}
	return &kinds[i]
}

// WriteFaultHelp writes a description of every fault kind, target and parameter to w. If a width is given, it wraps
// the descriptions at that column.
func WriteFaultHelp(w io.Writer, width ...int) error {
	var b strings.Builder
	item := func(name, help string) { fmt.Fprintf(&b, "  %s\n    %s\n", name, wrapHelp(help, width)) }
	b.WriteString("Kinds, shown with their default target and parameters:\n")
	for _, k := range kinds {
		item(k.usage(), k.help)
	}
	b.WriteString("\nTargets:\n")
	for _, t := range targets {
		item(t.name, t.help)
	}
	item("node2, node1/node3", "the nodes with these IDs")
	b.WriteString("\nParameters:\n")
	for _, p := range params {
		var of []string
		for _, k := range kinds {
			if slices.Contains(k.params, p.name) {
				of = append(of, string(k.name))
			}
		}
		item(p.name+"=", p.help+". Applies to "+strings.Join(of, ", ")+".")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// usage returns the kind's syntax with its default target and parameters.
func (k *kind) usage() string {
	f := Fault{Kind: k.name, Target: k.target, Params: k.defaults}
	if k.check != nil { // this kind has no defaults, so show an example
		f.Params.Latency = 5 * time.Millisecond
	}
	text := f.What() + "@at+duration"
	if k.instant {
		text = f.What() + "@at[+duration]"
	}
	shown := func(param string) bool { return strings.Contains(f.Params.String(), param+"=") }
	if more := slices.DeleteFunc(slices.Clone(k.params), shown); len(more) > 0 {
		text += "   (also " + strings.Join(more, ", ") + ")"
	}
	return text
}

// wrapHelp wraps an indented paragraph of WriteFaultHelp at the optional width.
func wrapHelp(text string, width []int) string {
	if len(width) == 0 {
		return text
	}
	const indent = "    "
	var lines []string
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(indent+lines[last]+" "+word) <= width[0] {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n"+indent)
}
