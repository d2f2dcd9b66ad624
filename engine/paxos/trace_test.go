package paxos

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// TestTraces runs the scenarios in testdata. Each file lists commands together with every message and record that they
// cause. A change in behavior therefore shows up as a diff for reviewers to read, even if it violates no invariant. Run
// with -rewrite to update the expected output. The commands are:
//
//	cluster nodes=N [OPTION...]      start N replicas; the options are window=W, alpha=A, mode=M, backoff=B,
//	                                 learn=L, p1=N, p2=N, fast=N, aux=(I,...), prefer=I, silence=TICKS,
//	                                 suspect=TICKS, lease=UNITS, drift=UNITS, promise-bytes=B, promise-total=B,
//	                                 log-bytes=B, ahead-bytes=B and spread
//	tick node=I [count=K]            tick node I K times
//	poll node=I                      tick recovering node I, and deliver its poll and the answers without printing them
//	run ticks=K [quiescent=N]        tick every node but N and then settle, K times
//	wait ticks=K                     like run, but no disk completes a write
//	invite node=I                    tell node I that a leader has confirmed that it is not a voter
//	never-member node=I              tell node I that a quorum has confirmed that the group has never had it
//	trip ticks=K                     tell all nodes the round-trip time
//	link node=I peer=J [backlog=B] [trip=K] [busy] [degraded]
//	                                 give I's link to J flow control, with a window of 1,000 bytes and 10,000 bytes a
//	                                 second; a backlog stays from now until the next such command
//	lags node=I                      print the lags that leader I measures, and whether its links are congested
//	late node=I ticks=K              tell node I that a tick fired K ticks late
//	pace node=I factor=K             multiply leader I's heartbeat interval by K
//	patience                         print each node's current election timeout
//	missed node=I slot=S             tell node I that it has dropped its leader's Accept for slot S
//	memory node=I ahead=B fetch=B    tell node I how much memory it has for votes and for fetched slots
//	replies node=I send=B hold=B     the same for the promises and recovery replies that it sends and collects
//	gone node=I peer=J               tell node I that J's process has exited
//	dialed node=I peer=J is=STATE    tell node I that its connection to J is unknown, connected, failed or refused
//	held node=I                      tell node I that its own handshake keeps its peers out
//	hang node=I [query]              make node I's state machine hang, in its next slot or at once in a query
//	resume node=I                    undo hang
//	rests up=(I,...)                 print which nodes may quiesce while these nodes are up
//	rested node=I ticks=K up=(J,...) tell node I that it skipped K ticks while these nodes were up
//	elect node=I [verbose]           let the other nodes almost time out, tick I until its pre-vote, and settle
//	resign node=I                    make node I give up leadership at once
//	retire node=I                    the same, but only when its proposals are chosen
//	yielding node=I                  print whether node I holds back proposals because it is resigning
//	successor node=I                 print the node that leader I would name
//	deadlines                        print the ticks until each follower starts an election
//	step-down node=I                 make node I lose leadership, without a successor
//	transfer node=I to=J             transfer leadership from I to J
//	hand-over node=I to=J            the same, as a degraded leader
//	displaced node=I peer=J          tell node I that J led until it became slow
//	propose node=I values=(a,b,...)  propose each value in its own slot
//	fill node=I slots=K              get K slots chosen without ticks, and print nothing
//	read node=I                      start a linearizable read
//	read-index node=I                start a linearizable read on a follower
//	sync node=I [records=K]          make K records (default all) durable and send the messages that waited
//	deliver|drop|repeat [from=I] [to=J] [kind=K] [slot=S] [count=N] [last]
//	                                 act on the oldest matching frames, or on the newest with last
//	delay [from=I] [to=J] [kind=K]   take the matching frames off the network
//	arrive [kind=K]                  deliver the delayed frames
//	settle                           deliver and sync until the network is empty, without printing messages
//	isolate node=I                   drop all frames to and from I
//	split side=(I,...)               drop all frames between these nodes and the others
//	star node=I                      drop all frames except those to and from I
//	heal                             undo isolate, split and star
//	lease node=I                     print the state of node I's lease at its current clock reading
//	clock node=I by=K                advance I's clock by K units without ticks, as in a pause (a tick is 1 unit)
//	crash node=I [keep=K]            stop node I; K unsynced records survive
//	restart node=I [asks]            start node I; it runs the startup check only with asks, and connect=K lets
//	                                 connections take K ticks
//	rot node=I [lose=K]              remove the last K records of a stopped node, which notices the damage
//	torn node=I [lose=K] [copy]      like rot, but the log looks as after an unfinished write, or is a copy
//	torn node=I [lose=K] moved       like torn, as a copy of a stopped node's log
//	torn node=I reboot               like torn, as after a reboot under relaxed fsync
//	rollback node=I lose=K           like rot, but the node does not notice
//	unmount node=I                   give a stopped node an empty log, on which it knows that it has lost votes
//	mount node=I                     undo unmount
//	vouch node=I                     assert, as an operator, that node I has lost nothing
//	snap node=I                      take a snapshot and trim the log
//	install from=I to=J              copy I's snapshot to J
//	evict node=I                     drop the values of applied slots from memory
//	reload node=I                    read the evicted values back from disk
//	extend node=I bytes=N            raise the limit of the log by N bytes
//	replay node=I                    pass the records to a node that was restarted with the argument streams
//	join [knows=J]                   start a new non-member that knows all initial members, or only J
//	introduce node=I peer=J          tell joining node I that J is a member, and print whom I hears
//	change node=I add=J [replica]|promote=J|remove=J|move=J [addr=A]
//	                                 ask node I to change the membership
//	hold node=I                      make that change wait for release
//	release node=I [refusal=WORD]    let it go on, or refuse it
//	cancel node=I peer=J             remove node J, which may still be joining
//	move node=I addr=A               move node I to another address
//	members                          print each replica's configurations
//	spoil node=I slot=S              corrupt the value of slot S in node I's memory
//	spoil node=I sum                 corrupt node I's log checksum
//	net                              print the frames on the network
//	status                           print one line for each replica
//
// Any command may take the argument stops, which expects a node to panic and prints the panic message.
func TestTraces(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		tr := &trace{}
		defer func() {
			if tr.c != nil {
				tr.c.close()
			}
		}()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			tr.out.Reset()
			tr.runOrStop(t, d)
			if tr.out.Len() == 0 {
				return "ok\n"
			}
			return squeeze(tr.out.String())
		})
	})
}

// squeeze collapses each repeated group of one to four lines into a single copy with a count, so that heartbeats do not
// drown out the rest of a trace.
func squeeze(s string) string {
	lines := strings.Split(strings.TrimSuffix(s, "\n"), "\n")
	var b strings.Builder
	for i := 0; i < len(lines); {
		best, times := 1, 1
		for period := 1; period <= 4; period++ {
			n := 1
			for i+(n+1)*period <= len(lines) && slices.Equal(lines[i:i+period], lines[i+n*period:i+(n+1)*period]) {
				n++
			}
			if n > 1 && n*period > best*times {
				best, times = period, n
			}
		}
		for k := range best {
			b.WriteString(lines[i+k])
			if times > 1 {
				fmt.Fprintf(&b, " (x%d)", times)
			}
			b.WriteByte('\n')
		}
		i += best * times
	}
	return b.String()
}

type trace struct {
	hidesPoll bool
	c         *simCluster
	out       strings.Builder
	quiet     bool

	delayed []packet
}

// runOrStop runs a command. If the command has the argument "stops", runOrStop recovers from the expected panic and
// prints its message.
func (tr *trace) runOrStop(t *testing.T, d *datadriven.TestData) {
	if d.HasArg("stops") {
		defer func() { fmt.Fprintf(&tr.out, "stops: %v\n", recover()) }()
	}
	tr.run(t, d)
}

func (tr *trace) run(t *testing.T, d *datadriven.TestData) {
	arg := func(name string, def int) int {
		v := def
		d.MaybeScanArgs(t, name, &v)
		return v
	}
	var nd *testNode
	if d.HasArg("node") {
		nd = tr.c.node(wire.NodeID(arg("node", 0)))
	}
	switch d.Cmd {
	case "cluster":
		tr.c = newTestCluster(t, arg("nodes", 3), Config{
			Window: arg("window", 4), Alpha: arg("alpha", 0), PromiseBytes: arg("promise-bytes", 0),
			LogBytesMax:   int64(arg("log-bytes", 0)),
			AheadBytesMax: int64(arg("ahead-bytes", 0)), PromiseTotalMax: int64(arg("promise-total", 0)), Seed: 1,
			Mode: Mode(name(d, "mode", modeNames[:])), Backoff: Backoff(name(d, "backoff", backoffNames[:])),
			Learn:     learnArg(d),
			Auxiliary: nodesArg(t, d, "aux"), SuspectTicks: arg("suspect", 0), SilenceTicks: arg("silence", 0),
			Quorums: Quorums{arg("p1", 0), arg("p2", 0), arg("fast", 0)}, Lease: int64(arg("lease", 0)),
			LeaseDrift: int64(arg("drift", 0)),
			Prefer:     wire.NodeID(arg("prefer", 0)), Spread: d.HasArg("spread"),
		})
		tr.c.trace = tr
	case "tick":
		for range arg("count", 1) {
			tr.c.tick(nd)
		}
	case "invite":
		nd.r.SetNewlyInvited(true)
	case "never-member":
		hidden.In(nd.r).NeverMember()
		tr.c.collect(nd)
	case "trip":
		for _, nd := range tr.c.nodes {
			nd.r.RoundTrip(arg("ticks", 0))
		}
	case "link":
		if nd.links == nil {
			nd.links = map[wire.NodeID]testLink{}
		}
		nd.links[wire.NodeID(arg("peer", 0))] = testLink{Link{Window: 1000, Backlog: arg("backlog", 0), Bandwidth: 10_000,
			RoundTrip: arg("trip", 0), Busy: d.HasArg("busy"), Degraded: d.HasArg("degraded")}, nd.r.now}
		nd.noteLinks()
	case "lags":
		for _, l := range nd.r.AppendLags(nil) {
			fmt.Fprintf(&tr.out, "%d: %d slots, %d ticks\n", l.Node, l.Slots, l.Ticks)
		}
		fmt.Fprintf(&tr.out, "congested: %v\n", nd.r.Congested())
	case "pace":
		nd.r.Pace(arg("factor", 1))
	case "late":
		nd.r.Late(arg("ticks", 0))
	case "hang":
		nd.hangs = true
		nd.r.Blocked(d.HasArg("query"))
	case "resume":
		nd.hangs = false
		nd.r.Blocked(false)
		tr.c.collect(nd)
	case "patience":
		for _, nd := range tr.c.nodes {
			fmt.Fprintf(&tr.out, "%d: %d ticks\n", nd.id, nd.r.election.timeout())
		}
	case "rests":
		up := nodesArg(t, d, "up")
		for _, nd := range tr.c.nodes {
			if slices.Contains(up, nd.id) {
				others := slices.DeleteFunc(slices.Clone(up), func(n wire.NodeID) bool { return n == nd.id })
				fmt.Fprintf(&tr.out, "%d %v: %v\n", nd.id, nd.r.election.role, nd.r.Restful(others))
			}
		}
	case "rested":
		nd.r.Rested(uint64(arg("ticks", 0)), nodesArg(t, d, "up"))
	case "dialed":
		state := name(d, "is", []string{"unknown", "connected", "failed", "refused"})
		hidden.In(nd.r).SetDialState(wire.NodeID(arg("peer", 0)), wire.DialState(state))
	case "held":
		hidden.In(nd.r).HoldStartupCheck()
	case "gone":
		nd.r.PeerGone(wire.NodeID(arg("peer", 0)))
		tr.c.collect(nd)
	case "elect":
		tr.quiet = !d.HasArg("verbose")
		tr.elect(t, nd)
		tr.quiet = false
	case "propose":
		tr.propose(d, nd)
	case "sync":
		tr.c.sync(nd, arg("records", 1<<30))
	case "deliver", "drop", "repeat", "delay":
		tr.pick(t, d, arg)
	case "poll":
		tr.hidesPoll = true
		tr.c.poll(nd)
		tr.hidesPoll = false
	case "arrive":
		kind := values(d, "kind")
		tr.delayed = slices.DeleteFunc(tr.delayed, func(p packet) bool {
			if kind != nil && p.kind().String() != kind[0] {
				return false
			}
			fmt.Fprintf(&tr.out, "%d->%d %s\n", p.from, p.to, describe(p.frame))
			tr.c.hand(p)
			return true
		})
	case "settle":
		tr.quiet = true
		tr.settle()
		tr.quiet = false
	case "isolate":
		tr.c.isolated = nd.id
	case "star":
		tr.c.center = nd.id
	case "heal":
		tr.c.isolated, tr.c.center, tr.c.side = 0, 0, nil
	case "split":
		tr.c.side = map[wire.NodeID]bool{}
		for _, id := range nodesArg(t, d, "side") {
			tr.c.side[id] = true
		}
	case "read":
		tr.c.read(nd)
	case "read-index":
		tr.c.readIndex(nd)
	case "clock":
		nd.clock += int64(arg("by", 1))
	case "resign":
		nd.r.Resign("it is told to")
		tr.c.collect(nd)
	case "displaced":
		hidden.In(nd.r).SetDisplaced(wire.NodeID(arg("peer", 0)))
	case "retire":
		if !hidden.In(nd.r).Retire("it stops") {
			fmt.Fprintln(&tr.out, "no successor")
		}
		tr.c.collect(nd)
	case "yielding":
		fmt.Fprintln(&tr.out, nd.r.Yielding())
	case "successor":
		fmt.Fprintln(&tr.out, nd.r.proposer.leading.bestSuccessor())
	case "deadlines":
		for _, nd := range tr.c.nodes {
			if nd.r != nil && nd.r.election.role == Follower {
				fmt.Fprintf(&tr.out, "%d: in %d ticks\n", nd.id, int64(nd.r.election.deadline-nd.r.now))
			}
		}
	case "fill":
		for range arg("slots", 1) {
			value := fmt.Sprint("v", nd.r.learner.chosen)
			tr.propose(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: "values", Vals: []string{value}}}}, nd)
			tr.settle()
		}
		tr.out.Reset()
	case "step-down":
		nd.r.begin()
		nd.r.proposer.stepDown("it is told to")
		tr.c.collect(nd)
	case "hand-over":
		hidden.In(nd.r).HandOver(wire.NodeID(arg("to", 0)), "it is slow")
		tr.c.collect(nd)
	case "transfer":
		if o, err := nd.r.Transfer(wire.NodeID(arg("to", 0))); o != Taken {
			fmt.Fprintf(&tr.out, "%v: %v\n", o, err)
		}
		tr.c.collect(nd)
	case "lease":
		tr.lease(nd)
	case "crash":
		tr.c.crash(nd, arg("keep", 0))
	case "restart":
		nd.streams = d.HasArg("streams")
		tr.c.told = !d.HasArg("asks")
		tr.c.start(nd)
		tr.c.told = false
		hidden.In(nd.r).SetConnectTicks(uint64(arg("connect", 0)))
	case "rot":
		tr.c.rot(nd, arg("lose", 1))
	case "rollback":
		tr.c.rot(nd, arg("lose", 1))
		nd.recoveryReason = ""
	case "torn":
		tr.c.rot(nd, arg("lose", 0))
		if nd.recoveryReason = unfinishedWrite; d.HasArg("copy") {
			nd.recoveryReason = copiedLog
		} else if d.HasArg("moved") {
			nd.recoveryReason = movedLog
		} else if d.HasArg("reboot") {
			nd.recoveryReason = unsyncedLog
		}
	case "unmount":
		disk, said := slices.Clone(nd.disk), slices.Clone(nd.said)
		nd.mount = func() {
			nd.disk, nd.said = disk, said
			nd.synced = len(disk)
			nd.recoveryReason = ""
		}
		tr.c.rot(nd, len(disk))
		nd.recoveryReason = "its log is empty"
	case "mount":
		nd.mount()
	case "vouch":
		nd.recoveryReason, nd.vouched = "", true
	case "spoil":
		if d.HasArg("sum") {
			nd.r.audit.checksums.last ^= 0xff
			return
		}
		s := wire.Slot(arg("slot", 0))
		e := nd.r.log.get(s)
		f := testAccept("spoilt")
		wire.SealAccept(f, testCluster, 1, e.ballot.Node(), e.ballot, s, 0)
		nd.r.log.put(e, f, e.ballot)
	case "evict":
		nd.r.Evict(0, 0)
		fmt.Fprintf(&tr.out, "%d bytes evicted\n", nd.r.Status().EvictedBytes)
	case "reload":
		tr.c.reload(nd)
		fmt.Fprintf(&tr.out, "%d bytes evicted\n", nd.r.Status().EvictedBytes)
	case "memory":
		nd.r.LimitMemory(int64(arg("ahead", 0)), int64(arg("fetch", 0)))
	case "replies":
		hidden.In(nd.r).LimitReplies(int64(arg("send", 0)), int64(arg("hold", 0)))
	case "replay":
		tr.c.reread(nd, func(rec *wire.Record) {
			if c, ok := nd.r.Replay(rec); ok {
				nd.r.begin()
				nd.r.out.Chosen = append(nd.r.out.Chosen, c) // the cluster applies what it collects
			}
		})
		tr.c.collect(nd)
	case "extend":
		nd.r.ExtendLog(int64(arg("bytes", 0)))
	case "missed":
		nd.r.Missed(nd.r.election.ballot, wire.Slot(arg("slot", 0)))
	case "snap":
		tr.c.snap(nd)
	case "install":
		tr.c.install(tr.c.node(wire.NodeID(arg("from", 0))).snapshot, tr.c.node(wire.NodeID(arg("to", 0))))
	case "join":
		tr.c.join(wire.NodeID(arg("knows", 0)))
	case "introduce":
		nd.r.Introduce([]wire.Member{{Node: wire.NodeID(arg("peer", 0))}})
		tr.c.collect(nd)
		fmt.Fprintf(&tr.out, "hears %v\n", nd.r.Senders(nil))
	case "move":
		d.ScanArgs(t, "addr", &nd.addr)
	case "hold":
		hidden.In(nd.r).HoldChange()
	case "release":
		refusal := ""
		d.MaybeScanArgs(t, "refusal", &refusal)
		hidden.In(nd.r).ReleaseChange(refusal)
		tr.c.collect(nd)
	case "cancel":
		o, err := hidden.In(nd.r).CancelJoin(wire.NodeID(arg("peer", 0)))
		tr.c.collect(nd)
		fmt.Fprintln(&tr.out, o, err)
	case "change":
		addr := ""
		d.MaybeScanArgs(t, "addr", &addr)
		ch := Change{Remove: wire.NodeID(arg("remove", 0)), Promote: wire.NodeID(arg("promote", 0)),
			ReadReplica: d.HasArg("replica")}
		if n := wire.NodeID(arg("add", 0)); n != 0 {
			ch.Add = wire.Member{Node: n, Addr: addr}
		}
		if n := wire.NodeID(arg("move", 0)); n != 0 {
			ch.Move = wire.Member{Node: n, Addr: addr}
		}
		o, err := tr.c.change(nd, ch)
		if err != nil {
			fmt.Fprintln(&tr.out, err)
		} else {
			fmt.Fprintln(&tr.out, o)
		}
	case "run", "wait":
		tr.quiet = true
		for range arg("ticks", 1) {
			for _, nd := range tr.c.nodes {
				if nd.r != nil && int(nd.id) != arg("quiescent", 0) {
					tr.c.tick(nd)
				}
			}
			for len(tr.c.net) > 0 && d.Cmd == "wait" {
				tr.c.deliver(0)
			}
			if d.Cmd == "run" {
				tr.settle()
			}
		}
		tr.quiet = false
	case "members":
		for _, nd := range tr.c.nodes {
			if nd.r != nil {
				fmt.Fprintf(&tr.out, "%d:", nd.id)
				for i, m := range nd.r.Memberships() {
					fmt.Fprintf(&tr.out, "%s %v", []string{"", ";"}[min(i, 1)], m)
				}
				tr.out.WriteByte('\n')
			}
		}
	case "net":
		for _, p := range tr.c.net {
			fmt.Fprintf(&tr.out, "%d->%d %s\n", p.from, p.to, describe(p.frame))
		}
	case "status":
		tr.status()
	default:
		t.Fatalf("unknown command %q", d.Cmd)
	}
}

// elect ticks the other followers until just before their election timeout, ticks nd until it starts a pre-vote, and
// then settles the cluster.
func (tr *trace) elect(t testing.TB, nd *testNode) {
	for _, other := range tr.c.nodes {
		for i := 0; other != nd && other.r != nil && other.r.election.role == Follower && i < 28; i++ {
			tr.c.tick(other)
		}
	}
	for i := 0; nd.r.election.role == Follower; i++ {
		if i > 1000 {
			t.Fatalf("node %d never starts a pre-vote", nd.id)
		}
		tr.c.tick(nd)
	}
	tr.settle()
}

func (tr *trace) lease(nd *testNode) {
	switch l, now := nd.r.Lease(), nd.now(tr.c); {
	case l.Ballot == 0:
		fmt.Fprintf(&tr.out, "none\n")
	case now >= l.Until:
		fmt.Fprintf(&tr.out, "over since %d, it is %d\n", l.Until, now)
	case l.Until == math.MaxInt64:
		fmt.Fprintf(&tr.out, "held at %v as long as it leads, reads from slot %d on\n", l.Ballot, l.From)
	default:
		fmt.Fprintf(&tr.out, "held at %v until %d, it is %d; reads from slot %d on\n", l.Ballot, l.Until, now, l.From)
	}
	if to, until := nd.r.lease.grant.Holder(nd.now(tr.c)); to != 0 {
		fmt.Fprintf(&tr.out, "granted to node %d until %d\n", to, until)
	}
}

func (tr *trace) propose(d *datadriven.TestData, nd *testNode) {
	for _, v := range values(d, "values") {
		if s, o := tr.c.propose(nd, v); o == Taken {
			fmt.Fprintf(&tr.out, "slot %d: %s\n", s, v)
		} else {
			fmt.Fprintf(&tr.out, "%s: %v\n", v, o)
		}
	}
}

// values returns the values of an argument.
func values(d *datadriven.TestData, key string) []string {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			return a.Vals
		}
	}
	return nil
}

// nodesArg returns the node IDs listed in an argument.
func nodesArg(t *testing.T, d *datadriven.TestData, key string) (nodes []wire.NodeID) {
	for _, v := range values(d, key) {
		id, err := strconv.Atoi(v)
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, wire.NodeID(id))
	}
	return nodes
}

// name returns the index in names of an argument's value, or 0 if the argument is absent.
func name(d *datadriven.TestData, key string, names []string) int {
	for _, v := range values(d, key) {
		if i := slices.Index(names, v); i >= 0 {
			return i
		}
		panic(fmt.Sprintf("%s %q is none of %v", key, v, names))
	}
	return 0
}

// learnArg returns the learning strategy: one, all, or the size of a set.
func learnArg(d *datadriven.TestData) Learn {
	v := values(d, "learn")
	if len(v) == 0 {
		return LearnOne
	}
	l, err := ParseLearn(v[0])
	if err != nil {
		panic(err)
	}
	return l
}

// settle delivers messages and syncs disks, without ticks, until neither has anything left to do.
func (tr *trace) settle() {
	for moved := true; moved; {
		moved = len(tr.c.net) > 0
		for len(tr.c.net) > 0 {
			tr.c.deliver(0)
		}
		for _, nd := range tr.c.nodes {
			if nd.r != nil && nd.synced < len(nd.disk) {
				tr.c.sync(nd, 1<<30)
				moved = true
			}
		}
	}
}

// pick applies deliver, drop, repeat or delay to the frames that match.
func (tr *trace) pick(t *testing.T, d *datadriven.TestData, arg func(string, int) int) {
	from, to, slot, count := arg("from", 0), arg("to", 0), arg("slot", 0), arg("count", 1<<30)
	kind := ""
	d.MaybeScanArgs(t, "kind", &kind)
	match := func(p packet) bool {
		f := wire.GetCopy(p.frame)
		defer f.Release()
		m := mustDecode(f)
		return (from == 0 || p.from == wire.NodeID(from)) && (to == 0 || p.to == wire.NodeID(to)) &&
			(slot == 0 || m.Slot == wire.Slot(slot)) && (kind == "" || m.Kind.String() == kind)
	}
	var chosen []packet
	var rest []packet
	for _, p := range tr.c.net {
		if match(p) {
			chosen = append(chosen, p)
		} else {
			rest = append(rest, p)
		}
	}
	if d.HasArg("last") {
		n := max(0, len(chosen)-count)
		rest, chosen = append(rest, chosen[:n]...), chosen[n:]
	} else if len(chosen) > count {
		rest, chosen = append(rest, chosen[count:]...), chosen[:count]
	}
	if len(chosen) == 0 {
		fmt.Fprintf(&tr.out, "nothing matches\n")
	}
	if d.Cmd != "repeat" {
		tr.c.net = rest
	}
	for _, p := range chosen {
		if d.Cmd == "delay" {
			tr.delayed = append(tr.delayed, p)
			continue
		}
		if d.Cmd == "drop" {
			fmt.Fprintf(&tr.out, "lost: %d->%d %s\n", p.from, p.to, describe(p.frame))
			continue
		}
		fmt.Fprintf(&tr.out, "%d->%d %s\n", p.from, p.to, describe(p.frame))
		tr.c.hand(p)
	}
}

func (tr *trace) status() {
	for _, nd := range tr.c.nodes {
		if nd.r == nil {
			fmt.Fprintf(&tr.out, "%d: down, %d records\n", nd.id, len(nd.disk))
			continue
		}
		st := nd.r.Status()
		if st.Suspect != "" {
			fmt.Fprintf(&tr.out, "%d: suspect (%s), %d of %d have answered, promised %v, chosen %d, last %d\n",
				nd.id, st.Suspect, st.Healing, st.HealQuorum, st.Promised, st.Chosen, st.Last)
			continue
		}
		if tr.c.cfg.Mode == ModeBasic {
			b := st.Basic
			fmt.Fprintf(&tr.out, "%d: %v, chosen %d, trimmed %d, last %d, in flight %d; rounds %d, duels %d, won %d, displaced %d, holes %d\n",
				nd.id, st.Role, st.Chosen, st.Trimmed, st.Last, st.InFlight, b.Rounds, b.Duels, b.Won, b.Displaced,
				b.Holes)
			continue
		}
		if tr.c.cfg.Mode == ModeFast {
			f := st.Fast
			fmt.Fprintf(&tr.out, "%d: %v of %v, leader %d, taking %v, promised %v, chosen %d, trimmed %d, last %d, in flight %d; fast %d, won %d, displaced %d, collisions %d, recovered %d, prepared %d, holes %d\n",
				nd.id, st.Role, st.Ballot, st.Leader, st.Taking, st.Promised, st.Chosen, st.Trimmed, st.Last,
				st.InFlight,
				f.Fast, f.Won, f.Displaced, f.Collisions, f.Recovered, f.Prepared, f.Holes)
			continue
		}
		fmt.Fprintf(&tr.out, "%d: %v of %v, leader %d, promised %v, chosen %d, trimmed %d, last %d, in flight %d\n",
			nd.id, st.Role, st.Ballot, st.Leader, st.Promised, st.Chosen, st.Trimmed, st.Last, st.InFlight)
	}
}

// simCluster.collect calls the following methods to print a replica's output.

func (tr *trace) record(nd *testNode, rec *wire.Record) {
	if tr.quiet {
		return
	}
	switch rec.Kind {
	case wire.KindRecPromise:
		fmt.Fprintf(&tr.out, "  %d: records promise %v%s%s\n", nd.id, rec.Ballot, inSlot(rec.Slot),
			wire.LivesText(rec.Incarnations))
	case wire.KindRecTrim:
		fmt.Fprintf(&tr.out, "  %d: records that its log starts after slot %d\n", nd.id, rec.Slot)
	default:
		fmt.Fprintf(&tr.out, "  %d: records %v slot %d at %v: %s\n", nd.id, rec.Kind, rec.Slot, rec.Ballot,
			payload(wire.TrustedValue(rec.Frame)))
	}
}

func (tr *trace) message(nd *testNode, to wire.NodeID, frame []byte, gated bool) {
	if tr.hidesPoll && (packet{frame: frame}).isPoll() {
		return
	}
	if tr.quiet {
		return
	}
	wait := ""
	if gated {
		wait = " (waits for the disk)"
	}
	fmt.Fprintf(&tr.out, "  %d: to %d %s%s\n", nd.id, to, describe(frame), wait)
}

func (tr *trace) chosen(nd *testNode, ch *Chosen) {
	fmt.Fprintf(&tr.out, "  %d: chosen slot %d at %v: %s\n", nd.id, ch.Slot, ch.Ballot, payload(ch.Value))
}

func (tr *trace) event(nd *testNode, e *Event) {
	fmt.Fprintf(&tr.out, "  %d: %v", nd.id, e.Kind)
	if e.Ballot != 0 {
		fmt.Fprintf(&tr.out, " at %v", e.Ballot)
	}
	switch e.Kind {
	case EventLeading:
		fmt.Fprintf(&tr.out, ", barrier slot %d, %d reproposed, %d holes", e.Slot, e.Reproposed, e.Holes)
	case EventLost, EventResting:
		fmt.Fprintf(&tr.out, ": %s", e.Reason)
	case EventHandedOver:
		fmt.Fprintf(&tr.out, " to node %d", e.Peer)
	case EventFollowing:
		fmt.Fprintf(&tr.out, ", leader %d", e.Peer)
	case EventSuspect, EventCannotHeal:
		fmt.Fprintf(&tr.out, ": %s", e.Reason)
	case EventPeerBehind:
		fmt.Fprintf(&tr.out, ": node %d asks for slot %d", e.Peer, e.Slot)
	case EventContact:
		fmt.Fprintf(&tr.out, ": node %d", e.Peer)
		if e.Addr != "" {
			fmt.Fprintf(&tr.out, " at %s", e.Addr)
		}
		if e.Trial {
			tr.out.WriteString(", if it answers")
		}
	case EventChanging:
		fmt.Fprintf(&tr.out, "%s", inSlot(e.Slot))
	case EventEngaged, EventReleased:
		fmt.Fprintf(&tr.out, ", from slot %d on", e.Slot)
	case EventForgot:
		fmt.Fprintf(&tr.out, " up to slot %d", e.Slot)
	case EventMembers, EventInForce, EventRemoved:
		fmt.Fprintf(&tr.out, "%s, from slot %d on", inSlot(e.Slot), e.To)
	case EventChangeFailed:
		fmt.Fprintf(&tr.out, "%s: %s", inSlot(e.Slot), e.Reason)
	case EventDuel, EventFinishing, EventCollision:
		fmt.Fprintf(&tr.out, "%s", inSlot(e.Slot))
	case EventDisplaced:
		fmt.Fprintf(&tr.out, "%s, goes to slot %d", inSlot(e.Slot), e.To)
	}
	tr.out.WriteByte('\n')
}

func (tr *trace) read(nd *testNode, rd ReadReady) {
	if rd.OK {
		fmt.Fprintf(&tr.out, "  %d: read %d may be answered at slot %d\n", nd.id, rd.Token, rd.Slot)
	} else {
		fmt.Fprintf(&tr.out, "  %d: read %d failed\n", nd.id, rd.Token)
	}
}

func inSlot(s wire.Slot) string {
	if s == 0 {
		return ""
	}
	return fmt.Sprintf(" in slot %d", s)
}

// describe formats a frame as a single line.
func describe(frame []byte) string {
	f := wire.GetCopy(frame)
	defer f.Release()
	m := mustDecode(f)
	return m.Text(payload)
}
