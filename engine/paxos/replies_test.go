package paxos

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/paxbench/paxbench/wire"
)

// play runs trace commands, one on each line, until stop returns true. It ignores their output.
func (tr *trace) play(t *testing.T, commands string, stop func() bool) {
	for line := range strings.Lines(commands) {
		cmd, args, err := datadriven.ParseLine(line)
		if err != nil {
			t.Fatal(err)
		}
		if cmd != "" && (tr.c == nil || !stop()) {
			tr.runOrStop(t, &datadriven.TestData{Cmd: cmd, CmdArgs: args})
		}
	}
}

// played returns the cluster after the given trace commands, which are separated by semicolons.
func played(t *testing.T, commands string) *trace {
	tr := &trace{}
	t.Cleanup(func() { tr.c.close() })
	return tr.then(t, commands)
}

func (tr *trace) then(t *testing.T, commands string) *trace {
	tr.play(t, strings.ReplaceAll(commands, ";", "\n"), func() bool { return false })
	return tr
}

// forgery turns a reply into one that must not count, such as a late reply to an earlier request.
type forgery struct {
	name  string
	kinds []wire.Kind
	apply func(m *wire.Message, to *Replica)
}

var forgeries = []forgery{
	{"another ballot", []wire.Kind{wire.KindProbeAck, wire.KindPromise, wire.KindAccepted, wire.KindFastAccepted},
		func(m *wire.Message, _ *Replica) { m.Ballot = wire.NewBallot(m.Ballot.Counter()+2, m.Ballot.Node()) }},
	{"an earlier incarnation", []wire.Kind{wire.KindPromise, wire.KindAccepted, wire.KindFastAccepted},
		func(m *wire.Message, to *Replica) { to.incarnations.numbers[to.index(m.From)] += 1 << 32 }},
	{"later slots", []wire.Kind{wire.KindPromise}, func(m *wire.Message, _ *Replica) {
		m.First, m.Last, m.Votes = m.First+1, max(m.Last, m.First+1), nil
	}},
	{"another round", []wire.Kind{wire.KindSeen, wire.KindReadIndexAck}, func(m *wire.Message, _ *Replica) { m.Round += 1000 }},
}

// achieved is what a node can reach by counting a reply.
type achieved struct {
	prepares, leads, passive bool
	proposals, reads         int
	chosen                   wire.Slot
}

func (c *simCluster) achieved(nd *testNode) (a achieved) {
	if nd.r == nil {
		return a
	}
	for _, rec := range nd.said {
		if rec.Kind == wire.KindAccept && rec.Ballot.Node() == nd.id {
			a.proposals++
		}
	}
	a.prepares, a.leads = nd.r.election.role == Preparing, nd.r.election.role == Leader
	a.passive, a.reads, a.chosen = nd.r.passive(), len(c.answers), nd.r.learner.chosen
	return a
}

func (a achieved) exceeds(b achieved) bool {
	return a.prepares && !b.prepares || a.leads && !b.leads || !a.passive && b.passive || a.proposals > b.proposals ||
		a.reads > b.reads || a.chosen > b.chosen
}

// TestOnlyMatchingRepliesCount finds the replies that complete a quorum in some traces, and runs the trace again with a
// near miss in place of each. A replica that counted it could lead or choose a value without a quorum.
func TestOnlyMatchingRepliesCount(t *testing.T) {
	command := regexp.MustCompile(`(?m)^([a-z].*)\n----$`)
	tried := map[string]int{}
	for _, name := range []string{"normal_operation", "leader_crash", "basic_normal", "basic_hole", "fast_normal",
		"fast_hole", "fast_half_voted_slots", "startup_check", "follower_reads"} {
		text, err := os.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		var commands string
		for _, match := range command.FindAllStringSubmatch(string(text), -1) {
			commands += match[1] + "\n"
		}
		// run passes each packet and its number to visit, until that returns false.
		run := func(visit func(c *simCluster, n int, p packet) bool) {
			tr, n := &trace{}, 0
			defer func() {
				if r := recover(); r != nil && r != any(tr) {
					panic(r)
				}
				tr.c.close()
			}()
			tr.play(t, commands, func() bool {
				tr.c.intercept = func(p packet) {
					if n++; !visit(tr.c, n, p) {
						panic(tr) // the rest of the trace may no longer apply
					}
				}
				return false
			})
		}
		counts := func(c *simCluster, p packet) bool {
			before := c.achieved(c.node(p.to))
			c.handAsIs(p)
			return c.achieved(c.node(p.to)).exceeds(before)
		}
		decisive := map[int]wire.Kind{}
		run(func(c *simCluster, n int, p packet) bool {
			if counts(c, p) {
				decisive[n] = p.kind()
			}
			return true
		})
		for at, kind := range decisive {
			for _, f := range forgeries {
				if !slices.Contains(f.kinds, kind) {
					continue
				}
				tried[f.name]++
				run(func(c *simCluster, n int, p packet) bool {
					if n < at {
						c.handAsIs(p)
						return true
					}
					frame := wire.GetCopy(p.frame)
					defer frame.Release()
					m := mustDecode(frame)
					f.apply(&m, c.node(p.to).r)
					forged := m.Encode(testCluster)
					defer forged.Release()
					if p.frame = forged.Bytes(); counts(c, p) {
						t.Errorf("%s, packet %d: node %d counts a reply for %s: %s", name, n, p.to, f.name, describe(p.frame))
					}
					return false
				})
			}
		}
	}
	if len(tried) != len(forgeries) {
		t.Errorf("not every forgery was tried: %v", tried)
	}
}
