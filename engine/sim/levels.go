package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates two kinds of rolling upgrades.
//
// With Knobs.Versions, the application is upgraded. Build n supports version n of the state machine, and build 0 also
// sets HoldUpgrade.
//
// With Knobs.Upgrade, the engine is upgraded from the last release. A node that stands for that release runs this
// build's code, but starts a new directory at the lowest level and holds the cluster there.

// hashInterval is far shorter than the default, because a schedule lasts only seconds.
const hashInterval = 100 * time.Millisecond

// admissionStream selects the random stream that pickAdmission uses.
const admissionStream = 0xad31

// pickAdmission decides whether builds change, connections run loops, and queries run in the background.
func (k *Knobs) pickAdmission(seed uint64) {
	r := rand.New(rand.NewPCG(seed, admissionStream))
	k.Versions = r.IntN(3) == 0
	k.Inline = r.IntN(2) == 0
	k.Background = pick(r, 0, 0, 0, 1, 4)
}

// upgradeStream selects the random stream that pickUpgrade uses.
const upgradeStream = 0x094

// pickUpgrade decides whether the cluster starts on the last release. Without the handshake, every simulated cluster
// starts at the lowest level.
func (k *Knobs) pickUpgrade(seed uint64) {
	k.Upgrade = k.Standing && rand.New(rand.NewPCG(seed, upgradeStream)).IntN(3) == 0
}

// upgrading reports whether any node runs the last release.
func (w *world) upgrading() bool {
	return slices.ContainsFunc(w.procs, func(p *proc) bool { return p.lastRelease })
}

// upgrade decides whether the node next starts on the last release or on this build. It may go back during an upgrade,
// until the level has risen.
func (p *proc) upgrade() {
	w := p.w
	switch {
	case p.lastRelease && (w.levelRose || w.chance(2)):
		p.lastRelease = false
		w.counts["nodes upgraded"]++
	case !p.lastRelease && w.upgrading() && !w.levelRose && w.chance(4):
		p.lastRelease = true
		w.counts["nodes taken back to the last release"]++
	}
}

// rollOut restarts a node on the newest build. If all nodes have that one, it first releases another.
func (n *nemesis) rollOut(p *proc) {
	w := n.w
	if i := slices.IndexFunc(w.procs, func(q *proc) bool { return q.d != nil && q.build < w.build }); i >= 0 {
		p = w.procs[i]
	} else if w.oracles[0].model.version == w.build {
		w.build++
	} else if !w.chance(4) { // the restart may roll the node back just as the version rises
		return
	}
	p.crash(false)
	p.restartWithin(20 * time.Millisecond)
}

// pickBuild decides which build the node starts on. It is sometimes the previous one, while the cluster allows that.
func (p *proc) pickBuild() {
	w := p.w
	if w.k.Versions {
		stored, _ := identity.ReadDescriptor(p.disk.mem, p.disk.root) // the start reports an error
		p.build = max(w.build-pick(w.rng, 0, 0, 0, 1), w.reached, stored.Version)
		p.newestBuild = max(p.newestBuild, p.build)
	}
}

// noteLevels records the levels that the node has stored. A node without data only assumes them.
func (p *proc) noteLevels() {
	level, version := p.d.Levels()
	w := p.w
	if p.disk.known[0].highest() == 0 {
		return
	}
	w.levelRose = w.levelRose || level == identity.Level
	if version > w.reached {
		w.reached = version
		w.noteRiseDuringAdditions()
	}
}

// noteRiseDuringAdditions records a rise for the nodes whose addition is not complete. No member need know of them yet, so
// the rise may lock them out (docs/operate/upgrading.md).
func (w *world) noteRiseDuringAdditions() {
	for _, o := range w.oracles {
		for _, q := range o.requests {
			adds := q.Add.Node != 0 && !q.ended
			if adds && (o.g == 1 || !belongs(w.oracles[0].newest(), q.Add.Node)) {
				w.proc(q.Add.Node).reachedWhenAdded = w.reached
			}
		}
	}
}

// outdated reports whether the cluster has risen beyond the node's build. That happens if a node is rolled back just
// after it has shown its support. Its peers then refuse it.
func (p *proc) outdated() bool {
	return p.build < p.w.reached || p.lastRelease && p.w.levelRose
}

// leftBehind reports whether the version has risen beyond the build of a node that is no member. Without a handshake,
// nothing refuses such a node, and it stops when it learns the entry.
func (p *proc) leftBehind() bool {
	return !p.w.k.Standing && !belongs(p.w.oracles[0].newest(), p.id) &&
		slices.ContainsFunc(p.w.oracles, func(o *oracle) bool { return o.model.version > p.build })
}

// inquire runs the periodic work of package admission, and checks its results.
func (p *proc) inquire(ask func(wire.NodeID) (transport.Standing, error)) {
	w := p.w
	level, version := p.d.Levels()
	p.d.Inquire(0, ask, p.port.Part)
	newLevel, newVersion := p.d.Levels()
	if newLevel > level {
		w.counts["levels raised"]++
	}
	if newVersion > version {
		w.counts["versions raised"]++
	}
	p.noteLevels()
	w.counts["replays checked"] += p.d.TakeCheckedReplays()
	if n := p.d.Divergent(); n > 0 {
		w.fail("hashes", p.id, 0, "reports %d replicas whose hashes differ", n)
	}
}

// raise puts a version of the state machine in force. Every member must have run a build that supports it, unless
// the version had risen before its addition was complete.
func (m *model) raise(w *world, s wire.Slot, version int) {
	if version <= m.version {
		return
	}
	m.version = version
	for _, p := range w.procs {
		if max(p.newestBuild, p.reachedWhenAdded) < version && w.member(p) {
			w.fail("version", p.id, s, "version %d is chosen, but this member has never run a build with it", version)
		}
	}
}

// checkVersion checks the version with which a replica executes commands of slot s. It may rise within the slot.
func (o *oracle) checkVersion(p *proc, s wire.Slot, version int) {
	if v := o.model.versions; version < v[s-1] || version > min(v[s], p.build) {
		o.w.fail("version", p.id, s, "build %d executes version %d, but the log goes from %d to %d", p.build, version, v[s-1], v[s])
	}
}

// checkUpgradeEnds checks that the levels rise as far as the builds allow, even in idle groups, if all nodes are up.
func (w *world) checkUpgradeEnds() {
	version := w.build
	for _, p := range w.procs {
		if !w.working(p) || p.holdsUpgrade() || slices.ContainsFunc(p.reps, func(r *replica) bool {
			return r.member() != p.reps[0].member() // a node that is only in some groups is never ready
		}) {
			return
		}
		version = min(version, p.build)
	}
	lags := func(p *proc) bool {
		if p.d == nil || !p.reps[0].member() {
			return false
		}
		level, _ := p.d.Levels()
		return level < identity.Level || !p.auxiliary() &&
			slices.ContainsFunc(p.reps, func(r *replica) bool {
				return groupOf(r.d).StateMachineVersion() < version || r.d.VersionUnsaved()
			})
	}
	if !w.runUntil(w.now+int64(time.Minute), func() bool { return !slices.ContainsFunc(w.procs, lags) }) {
		p := w.procs[slices.IndexFunc(w.procs, lags)]
		level, stored := p.d.Levels()
		w.fail("version", p.id, 0, "has not reached the highest level and saved version %d, and has stored %d and %d: %s",
			version, level, stored, w.roles())
	}
}

func (p *proc) holdsUpgrade() bool { return p.lastRelease || p.w.k.Versions && p.build == 0 }
