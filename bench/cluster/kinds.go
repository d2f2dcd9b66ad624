package cluster

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/disk"
	"github.com/paxbench/paxbench/bench/proxy"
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
)

// need is the cluster feature that a kind of fault requires.
type need uint8

const (
	needNothing need = iota
	needNetwork      // Config.Network
	needDisk         // Config.Disks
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
			help: "SIGKILL: the process is gone at once, its memory with it; heals by a restart on the same data. What the process had written is still in the kernel's cache, so this does not show whether it was on the disk."},
		{name: Power, inject: (*activeFault).kill, heal: (*activeFault).start,
			help: "SIGKILL of all nodes at once; heals by a restart of all. Everything must come back from the files. It is not a power loss: the kernel keeps what was written and not synced, which a power loss would take. The simulator (paxbench sim) takes it."},
		{name: Pause, target: TargetLeader, inject: (*activeFault).pause, heal: (*activeFault).resume,
			help: "SIGSTOP: the process keeps memory, sockets and what it believes of the time, and does nothing; heals by SIGCONT."},
		{name: Restart, target: TargetLeader, instant: true, inject: (*activeFault).stop, heal: (*activeFault).start,
			help: "SIGTERM, an orderly end; heals by a new start, without a duration at once."},
		{name: Rolling, target: TargetAll, during: (*activeFault).roll, heal: (*activeFault).start,
			help: "orderly restarts of the target's nodes one after the other, the leader last, spread over the duration; the next one begins when the one before has caught up."},
		{name: Partition, target: TargetLeader, needsOthers: true, params: []string{"how", "clients"}, defaults: Params{How: proxy.Hold}, need: needNetwork,
			inject: (*activeFault).partition, heal: (*activeFault).healNetwork,
			help: "the target's nodes on one side, the others on the other, nothing in between. Clients reach both sides unless clients=yes cuts them off from the target."},
		{name: Asym, target: TargetLeader, needsOthers: true, params: []string{"dir", "how", "clients"}, defaults: Params{How: proxy.Hold, Dir: dirOut}, need: needNetwork,
			inject: (*activeFault).asym, heal: (*activeFault).healNetwork,
			help: "one direction only: what the target sends to the other nodes is lost (dir=out), or what they send to it (dir=in)."},
		{name: Clients, target: TargetLeader, params: []string{"dir", "how"}, defaults: Params{How: proxy.Hold, Dir: dirBoth}, need: needNetwork,
			inject: (*activeFault).isolate, heal: (*activeFault).healNetwork,
			help: "the target is cut off from the clients only; the nodes hear each other."},
		{name: SlowLink, target: TargetAll, params: []string{"latency", "jitter", "bandwidth", "reset", "clients"}, check: checkSlowLink, need: needNetwork,
			inject: (*activeFault).slowLink, during: (*activeFault).resetLinks, heal: (*activeFault).healNetwork,
			help: "all links between the target and other nodes, each way: latency and jitter are added to what is sent, bandwidth bounds it, reset loses connections now and then. One of these has to be given."},
		{name: SlowFsync, target: TargetLeader, params: []string{"latency"}, defaults: Params{Latency: 20 * time.Millisecond}, need: needDisk,
			inject: (*activeFault).breakDisk, heal: (*activeFault).repairDisk, help: "each fsync of the target takes longer."},
		{name: StallFsync, target: TargetLeader, need: needDisk, inject: (*activeFault).breakDisk, heal: (*activeFault).repairDisk,
			help: "no fsync of the target ends before the heal: a disk that hangs. The process lives on."},
		{name: FailFsync, target: TargetLeader, need: needDisk, inject: (*activeFault).breakDisk, heal: (*activeFault).repairDisk,
			help: "fsyncs of the target fail with EIO. A node that cannot know what is on its disk must end, with a message; it is started again at the heal."},
		{name: DiskFull, target: TargetLeader, params: []string{"full"}, defaults: Params{Full: disk.FullWrite}, need: needDisk,
			inject: (*activeFault).breakDisk, heal: (*activeFault).repairDisk,
			help: "writes of the target fail with ENOSPC. The node refuses writes, keeps what it has, and goes on when there is room."},
		{name: Overload, params: []string{"x"}, defaults: Params{Factor: 2},
			help: "the open loop sends x times its rate. Nothing else is wrong."},
	}
}

func checkSlowLink(p *Params) error {
	if p.Latency == 0 && p.Jitter == 0 && p.Bandwidth == 0 && p.Reset == 0 {
		return fmt.Errorf("what is slow? give latency=5ms, jitter=, bandwidth=1MiB or reset=500ms")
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

func kindNames() []string {
	var names []string
	for _, k := range kinds {
		names = append(names, string(k.name))
	}
	return names
}

// WriteFaultHelp writes a description of every fault kind, target and parameter to w.
func WriteFaultHelp(w io.Writer) error {
	var b strings.Builder
	item := func(name, help string) { fmt.Fprintf(&b, "  %s\n    %s\n", name, help) }
	b.WriteString("Kinds, with the target and parameters they have if none are given:\n")
	for _, k := range kinds {
		item(k.usage(), k.help)
	}
	b.WriteString("\nTargets:\n")
	for _, t := range targets {
		item(t.name, t.help)
	}
	item("node2, node1/node3", "these")
	b.WriteString("\nParameters:\n")
	for _, p := range params {
		var of []string
		for _, k := range kinds {
			if slices.Contains(k.params, p.name) {
				of = append(of, string(k.name))
			}
		}
		item(p.name+"=", p.help+". Of "+strings.Join(of, ", ")+".")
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
	var more []string
	for _, p := range k.params {
		if !strings.Contains(f.Params.String(), p+"=") {
			more = append(more, p)
		}
	}
	if more != nil {
		text += "   (also " + strings.Join(more, ", ") + ")"
	}
	return text
}
