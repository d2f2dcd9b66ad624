package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// A Finding is a problem that needs the operator's attention, together with its remedy.
type Finding struct {
	Node wire.NodeID `json:"node,omitempty"` // 0 if the problem concerns the whole cluster
	What string      `json:"what"`
	Do   string      `json:"do"`
}

const (
	lagThreshold = 128                    // in slots; followers of a busy leader are briefly several windows behind
	lagSeconds   = 4                      // a node that lags for this long is not ready either
	writeSlow    = 500 * time.Millisecond // a log write that takes this long is reported
	writeHung    = 2 * time.Second        // a log write that takes this long is considered hung
	diskReserve  = 256 << 20              // free bytes required on top of the space for a new log and a new snapshot
)

// busyRemedy is the advice for a node whose state machine hangs.
const busyRemedy = "if the call does not return, restart the node. To find out first where it is stuck, use the " +
	"profiles at the address of serve --pprof"

const slowDiskRemedy = "look for other users of the disk, and for an IOPS limit or used-up burst credit"

// slowestWrite returns the duration of a node's current or last log write, whichever is longer.
func slowestWrite(st *engine.Status) time.Duration {
	return time.Duration(max(st.WriteNanos, st.LastWriteNanos))
}

// findings returns the problems that need attention, first for the whole cluster and then for each member.
func (s *Status) findings(leaderAnswers bool) (all []Finding) {
	if s.onlyJoiners() {
		return slices.Concat([]Finding{s.onlyJoinersFinding()}, s.identityFindings(), s.dialerFindings())
	}
	if s.awaitsInit() {
		return slices.Concat([]Finding{s.initFinding()}, s.identityFindings(), s.dialerFindings(), s.linkFindings())
	}
	if s.Leader == 0 {
		all = append(all, s.leaderless())
	} else if !leaderAnswers {
		all = append(all, Finding{s.Leader, fmt.Sprintf("node %d is the leader according to the others, but does not answer this machine", s.Leader),
			"check the network path from this machine to the node; clients on this machine need it too"})
	}
	transient := func(more []Finding) {
		all, s.unsettled = append(all, more...), s.unsettled || len(more) > 0
	}
	all = slices.Concat(all, s.identityFindings(), s.divergenceFindings(), s.groupFindings(), s.quotaFindings())
	all = slices.Concat(all, s.growthFindings(), s.dialerFindings())
	transient(s.linkFindings())
	for _, m := range s.all() {
		if m.Answers && !m.foreign {
			all = append(all, s.memberFindings(&m)...)
		} else if !m.Answers && m.Node != s.Leader {
			all = append(all, Finding{m.Node, fmt.Sprintf("node %d does not answer: %s", m.Node, m.Error), s.downRemedy(&m)})
		}
	}
	transient(s.buildFindings())
	transient(s.joinerFindings())
	transient(s.quorumFindings())
	transient(s.readinessFindings(all))
	transient(s.uncomparedFindings(all))
	return all
}

// all returns the members followed by the read replicas.
func (s *Status) all() []Member { return slices.Concat(s.Members, s.ReadReplicas) }

// leaderless returns a finding that explains why the cluster has no leader.
func (s *Status) leaderless() Finding {
	voters, needed := 0, s.needed()
	for _, m := range s.Members {
		if m.Answers && !m.foreign && m.Status.Suspect == "" && m.Status.Waiting == "" && !m.waits() {
			voters++
		}
	}
	if voters < needed {
		return Finding{What: fmt.Sprintf("no leader, and no writes: %d of %d members can vote, and %d are needed", voters, len(s.Members), needed),
			Do: "fix the problems listed below. If a majority is permanently lost: paxbench refound --from DIR, with " +
				"the directory of every survivor"}
	}
	if slices.ContainsFunc(s.Members, func(m Member) bool { return m.Answers && slowestWrite(m.Status) > writeSlow }) {
		return Finding{What: "no leader, and no writes: an election is waiting for slow disks", Do: slowDiskRemedy}
	}
	return Finding{What: "no leader, and no writes: an election is in progress", Do: "check again in a second. If there is still no leader, check the connections between the members: " +
		"their logs name the peers that they cannot reach"}
}

// replacement returns the commands that replace member id with a new node.
func (s *Status) replacement(id wire.NodeID) string {
	next, others := id+1, wire.NodeID(0)
	for _, m := range s.all() {
		next = max(next, m.Node+1)
		if m.Answers {
			next = max(next, m.Status.LastID+1) // the IDs of removed nodes are never reused
		} else if m.Node < id {
			others++ // leave an ID for the replacement of each unreachable node listed earlier
		}
	}
	next += others
	return fmt.Sprintf("start a new node, and remove the old one once the new one votes, or first if "+
		"both have the same address:\n"+
		"paxbench serve --node %d --data-dir DIR --listen HOST:PORT %s\npaxbench members remove %d %s",
		next, s.joinFlags(), id, s.targetFlags())
}

// changeable reports whether the cluster supports membership changes, according to the members that answered.
func (s *Status) changeable() bool {
	return !slices.ContainsFunc(s.Members, func(m Member) bool {
		return m.Answers && m.Status.FixedMembers
	})
}

// answering returns the addresses of the members that answered.
func (s *Status) answering() string {
	var addrs []string
	for _, m := range s.Members {
		if m.Answers {
			addrs = append(addrs, m.Addr)
		}
	}
	return strings.Join(addrs, ",")
}

// joinFlags returns the flags with which a new node joins this cluster.
func (s *Status) joinFlags() string {
	flags := fmt.Sprintf("--join-via %s --cluster-id %d", s.answering(), s.Cluster)
	if s.tls != "" {
		flags += " --tls PREFIX" // the node needs its own certificate
	}
	return flags
}

// targetFlags returns the flags with which a suggested command reaches this cluster.
func (s *Status) targetFlags() string {
	targetFlags := fmt.Sprintf("--targets %s --cluster-id %d", s.answering(), s.Cluster)
	if s.tls != "" {
		targetFlags += " --tls " + s.tls
	}
	return targetFlags
}

// transferCommand returns the command that makes the given node the leader.
func (s *Status) transferCommand(to string) string {
	if s.Groups != nil {
		return fmt.Sprintf("paxbench transfer --to %s --group GROUP %s", to, s.targetFlags())
	}
	return fmt.Sprintf("paxbench transfer --to %s %s", to, s.targetFlags())
}

// memberFindings returns the problems of a reachable member.
func (s *Status) memberFindings(m *Member) (all []Finding) {
	st := m.Status
	add := func(bad bool, do, what string, args ...any) {
		if bad {
			all = append(all, Finding{m.Node, fmt.Sprintf("node %d ", m.Node) + fmt.Sprintf(what, args...), do})
		}
	}
	add(st.Waiting != "", "free space on the disk of its --data-dir, or fix the reported error; the node resumes "+
		"automatically", "does not vote: %s", st.Waiting)
	add(st.Waiting == "" && st.WriteNanos > int64(writeHung), "check its disk and the kernel log, and "+slowDiskRemedy,
		"does not vote: its disk has not finished a write for %s", units.Duration(st.WriteNanos))
	add(st.TimeAheadNanos > 0, "correct the clock that is wrong; if a majority's clocks were ahead, then call Group.ResetTime",
		"has a clock that is %s behind the replicated time", units.Duration(st.TimeAheadNanos))
	add(st.AwaitsMainNodes, "restore and start every main node",
		"executes no commands: a restored cluster with auxiliary nodes needs all of its main nodes once")
	add(st.BallotAhead != 0, fmt.Sprintf("if node %d was restored with a wrong clock, correct that and restore it again; "+
		"otherwise correct the clock of node %d", st.BallotAhead, m.Node),
		"ignores node %d, whose ballot is days ahead", st.BallotAhead)
	recovery := s.recoveryRemedy(m)
	add(st.Suspect != "", recovery, "does not vote until it has recovered: %s; %s", st.Suspect, s.recoveryProgress(m))
	add(st.LogFull, "fix the snapshot errors listed below; the cluster resumes automatically", "accepts no commands: the log has reached its size limit and is waiting for a snapshot")
	add(st.SnapshotError != "", "free space on the disk of its --data-dir, or fix the reported error; the node "+
		"retries automatically", "cannot write a snapshot: %s", st.SnapshotError)
	add(st.Busy != "", busyRemedy, "has not returned from %s for a second or more", st.Busy)
	all = append(all, s.certificateFindings(m)...)
	add(st.Removed, "stop its process", "is no longer a member")
	follows := st.Leader == s.Leader || s.Leader == 0 || st.Suspect != ""
	add(!follows && st.Mode != "basic", "check the connections between it and the leader: its log names the peers that it cannot reach", "does not follow the leader")
	add(follows && m.lags(), s.lagRemedy(m), "lags by %s slots%s", units.Count(float64(m.Lag)), m.lagTime())
	if g := m.groups; g != nil {
		some := fmt.Sprintf("of %d groups", len(g.Leaders))
		add(st.Suspect == "" && g.Suspect > 0, recovery, "does not vote in %d %s, because it may have lost votes", g.Suspect, some)
		add(!st.LogFull && g.LogFull > 0, "fix the snapshot errors listed below; the cluster resumes automatically", "accepts no commands in %d %s: their logs have reached the size limit", g.LogFull, some)
		add(st.SnapshotError == "" && g.SnapshotFailing > 0, "free space on the disk of its --data-dir, or see its log; the node retries automatically", "cannot write the snapshots of %d %s", g.SnapshotFailing, some)
	}
	// A node should have space for as much log again, for another snapshot, and a reserve.
	snapshot := max(st.SnapshotBytes, int64(m.Store.SnapshotRoom))
	needed := st.LogDiskBytes + snapshot + diskReserve
	diskShort := st.DiskSize > 0 && st.DiskFree < needed
	add(diskShort, "free space on the disk of its --data-dir, or enlarge the disk",
		"has %s left on its disk, and should have %s; the snapshot for a peer needs %s",
		units.Bytes(float64(st.DiskFree)), units.Bytes(float64(needed)), units.Bytes(float64(snapshot)))
	for _, r := range m.Resources {
		reported := diskShort && r.Name == adminapi.ResourceDisk
		add(r.Scarce && !reported, r.Remedy(), "is short of %s: %s of %s are left, and it needs %s as a reserve", r.Noun(),
			units.Bytes(float64(r.Free)), units.Bytes(float64(r.Size)), units.Bytes(float64(r.Reserve)))
	}
	return all
}

// lags reports whether a node that answers is further behind than a busy leader's followers usually are.
func (m *Member) lags() bool {
	return m.Lag > max(lagThreshold, 4*wire.Slot(m.Status.Window)) || m.LagSeconds >= lagSeconds
}

// refuses reports whether the leader rejects commands because its log is full.
func (s *Status) refuses() bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool { return m.Node == s.Leader && m.Answers && m.Status.LogFull })
}

// slowDisks returns a note for each slow disk. It is not a finding, because the cluster works, and a script that waits for
// a healthy cluster would wait for ever.
func (s *Status) slowDisks() (notes []string) {
	for _, m := range s.all() {
		if m.Answers && slowestWrite(m.Status) > writeSlow {
			notes = append(notes, fmt.Sprintf("node %d has a slow disk: a write takes %s; %s", m.Node,
				units.Duration(int64(slowestWrite(m.Status))), slowDiskRemedy))
		}
	}
	return notes
}

// handoverShown is how long a handover is noted.
const handoverShown = 24 * time.Hour

// handovers says why leaders have moved. These are not findings, because the cluster has already acted.
func (s *Status) handovers() (notes []string) {
	for _, m := range s.all() {
		if m.Answers && m.Status.HandoverReason != "" && m.Status.HandoverAgeNanos < int64(handoverShown) {
			notes = append(notes, fmt.Sprintf("node %d handed over its leadership %s ago, because %s", m.Node,
				time.Duration(m.Status.HandoverAgeNanos).Round(time.Second), m.Status.HandoverReason))
		}
	}
	return notes
}

// builds returns a note if the members run different builds. It is not a finding, because this is normal during an
// upgrade.
func (s *Status) builds() []string {
	by := map[string][]string{}
	for _, m := range s.all() {
		if m.Answers {
			v := cmp.Or(m.Status.Version, "an unnamed build")
			by[v] = append(by[v], fmt.Sprint(m.Node))
		}
	}
	if len(by) < 2 {
		return nil
	}
	var parts []string
	for v, nodes := range by {
		parts = append(parts, fmt.Sprintf("%s on %s", v, strings.Join(nodes, ", ")))
	}
	slices.Sort(parts)
	return []string{"the members run different builds, as during an upgrade: " + strings.Join(parts, "; ")}
}
