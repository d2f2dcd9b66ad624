package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// familyPrefix starts the names of the records behind the tables in docs/internals/protocol.md, which compare the Paxos
// modes:
//
//	family-one-MODE-NODES-CONFLICT   one command in flight per node, for exact costs and latency
//	family-load-MODE-NODES-CONFLICT  many commands in flight, for throughput
//	family-delay-MODE-NODES          one proposer over very slow links, for counting message delays
//	family-loss-MODE-NODES           an open loop during which the leader is killed
//	family-learn-MODE-STRATEGY       one command in flight, for comparing learning strategies
const familyPrefix = "family-"

// familyTables returns the tables that compare the modes. If there are no records, it returns a note that says so.
func familyTables(runs []Run, _ Peers) (string, error) {
	all := map[string]*result.Result{}
	var invalid []string
	for _, run := range runs {
		if name, ok := strings.CutPrefix(run.Name, familyPrefix); ok {
			all[name] = run.Result.Shown()
			if run.Result.Validity.Verdict == result.Invalid {
				invalid = append(invalid, run.Name)
			}
		}
	}
	if len(all) == 0 {
		return "\nNothing is recorded yet. Run `make results ONLY=family`, then `make report`.\n\n", nil
	}
	var b strings.Builder
	b.WriteString("\n")
	familyModes(&b, all)
	familyLoss(&b, all)
	familyLearn(&b, all)
	if len(invalid) > 0 {
		fmt.Fprintf(&b, "These runs are invalid as measurements (their records give the reasons): %s.\n\n",
			table.Escape(strings.Join(invalid, ", ")))
	}
	return b.String(), nil
}

var familyOrder = []string{"basic", "multi", "fast"}

// nameParts finds the records whose names consist of kind and the given number of further parts, separated by dashes.
// It returns those parts, sorted by node count, mode and conflict rate.
func nameParts(all map[string]*result.Result, kind string, parts int) (names [][]string) {
	for name := range all {
		if rest, ok := strings.CutPrefix(name, kind+"-"); ok && strings.Count(rest, "-") == parts-1 {
			names = append(names, strings.Split(rest, "-"))
		}
	}
	number := func(s string) (n int) {
		fmt.Sscan(s, &n) // n stays 0 if s is not a number
		return n
	}
	slices.SortFunc(names, func(a, b []string) int {
		order := cmp.Compare(number(a[1]), number(b[1]))
		return cmp.Or(order, strings.Compare(a[1], b[1]),
			cmp.Compare(slices.Index(familyOrder, a[0]), slices.Index(familyOrder, b[0])),
			cmp.Compare(number(a[parts-1]), number(b[parts-1])))
	})
	return names
}

// familyModes writes the table that compares the cost, latency and throughput of the modes.
func familyModes(b *strings.Builder, all map[string]*result.Result) {
	names := nameParts(all, "one", 3)
	if len(names) == 0 {
		return
	}
	b.WriteString("**Modes side by side.** All runs use the null state machine, fsync always, and processes on one machine.\n\n" +
		"- Costs and latency are measured with one command in flight per proposing node, and one command per slot.\n" +
		"- Throughput is measured with 8 clients and 64 commands in flight.\n" +
		"- Conflicts is the share of commands that two nodes propose at the same time (`--conflict`).\n" +
		"- Message delays is the response time over 20 ms links, divided by the link latency. " +
		"Basic Paxos uses 10 ms links, so that no slot looks abandoned. Several commands are in flight, " +
		"and the count starts and ends at the node that the client contacts. " +
		"Multi-Paxos clients contact the leader; going through another node adds two delays.\n" +
		"- Messages counts every frame that the nodes send, including the reply to the client. " +
		"Fsyncs covers all nodes. Ballots counts the rounds started for a slot.\n\n")
	t := table.Table{Left: map[int]bool{1: true}}
	t.Head = []string{"nodes", "mode", "conflicts", "message delays", "messages", "fsyncs", "ballots", "collisions",
		"p50", "p99", "under load: operations/s", "p50", "p99"}
	for _, n := range names {
		r := all["one-"+strings.Join(n, "-")]
		cells := []string{n[1], n[0], n[2] + "%"}
		delays := "-"
		if n[2] == "0" {
			delays = messageDelays(all["delay-"+n[0]+"-"+n[1]])
		}
		cells = append(cells, delays)
		if r.Voided {
			cells = append(cells, "safety violated", "", "", "", "", "")
		} else {
			cells = append(cells, threeDigits(r.Cost.Messages), threeDigits(r.Cost.Fsyncs), perCommand(r, ballots(r)),
				perCommand(r, collisions(r)),
				result.Duration(r.Latency.Response.P50), result.Duration(r.Latency.Response.P99))
		}
		if l := all["load-"+strings.Join(n, "-")]; l != nil && !l.Voided {
			cells = append(cells, columnsOf(l, "ops/s", "p50", "p99")...)
		} else {
			cells = append(cells, "-", "-", "-")
		}
		t.Add(cells...)
	}
	b.WriteString(t.Markdown() + "\n")
	familyVerdict(b, all)
}

func ballots(r *result.Result) (n uint64) {
	if r.Instances != nil {
		n += r.Instances.Ballots
	}
	if r.Takeovers != nil {
		n += r.Takeovers.Prepared
	}
	return n
}

func collisions(r *result.Result) uint64 {
	if r.Instances == nil {
		return 0
	}
	return r.Instances.Collisions + r.Instances.Duels
}

func perCommand(r *result.Result, n uint64) string {
	if r.Throughput.Ops == 0 {
		return "-"
	}
	return threeDigits(float64(n) / float64(r.Throughput.Ops))
}

// messageDelays returns the number of message delays per command: the median response time while the links were slow,
// divided by the link latency.
func messageDelays(r *result.Result) string {
	if r == nil || r.Voided {
		return "-"
	}
	for i := range r.Faults {
		f := &r.Faults[i]
		_, text, _ := strings.Cut(f.Params, "latency=")
		text, _, _ = strings.Cut(text, ",")
		link, err := time.ParseDuration(text)
		if f.Kind != "slow-link" || err != nil || link <= 0 {
			continue
		}
		var took []int64
		for _, v := range r.Intervals {
			if v.Ops > 0 && v.Start >= f.At+int64(10*link) && v.Start+v.Length <= f.Healed {
				took = append(took, v.P50)
			}
		}
		if len(took) > 0 {
			slices.Sort(took)
			return fmt.Sprintf("%.1f", float64(took[len(took)/2])/float64(link))
		}
	}
	return "-"
}

// familyVerdict writes sentences that compare Multi-Paxos with the other modes, based on the recorded numbers.
func familyVerdict(b *strings.Builder, all map[string]*result.Result) {
	for _, nodes := range []string{"3", "5"} {
		one := func(mode, conflict string) *result.Result {
			r := all["one-"+mode+"-"+nodes+"-"+conflict]
			if r == nil || r.Voided || r.Latency.Response.P50 == 0 {
				return nil
			}
			return r
		}
		basic, multi, fast := one("basic", "0"), one("multi", "0"), one("fast", "0")
		if basic != nil && multi != nil {
			fmt.Fprintf(b, "- %s nodes, no conflicts: multi needs %s of basic's messages, %s of its fsyncs and %s of its median latency.\n", nodes,
				share(multi.Cost.Messages, basic.Cost.Messages), share(multi.Cost.Fsyncs, basic.Cost.Fsyncs),
				share(float64(multi.Latency.Response.P50), float64(basic.Latency.Response.P50)))
		}
		if fast != nil && multi != nil {
			ratio := float64(fast.Latency.Response.P50) / float64(multi.Latency.Response.P50)
			word := "fast has the lower latency"
			if ratio >= 1 {
				word = "fast does not win here, because multi's clients contact the leader directly, " +
					"messages are cheap on one machine, and a fast quorum waits for one more fsync than a majority does"
			}
			fmt.Fprintf(b, "- %s nodes, no conflicts: fast's median latency is %.2f times multi's; %s.\n", nodes,
				ratio, word)
		}
	}
	b.WriteString("\n")
}

func share(a, b float64) string {
	if b == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f%%", 100*a/b)
}

// familyLoss writes the table that shows how each mode copes with losing its leader. Basic Paxos has no leader, so a
// proposing node is killed instead.
func familyLoss(b *strings.Builder, all map[string]*result.Result) {
	names := nameParts(all, "loss", 2)
	if len(names) == 0 {
		return
	}
	b.WriteString("**Losing the leader.** The leader is killed and restarted; in basic Paxos, a proposing node is killed instead. " +
		"Unavailable is the time until the first acknowledgement of an operation that was due after the kill. " +
		"In a mode without a leader, clients of the other nodes are affected only by the slots that the killed node left unfinished.\n\n")
	t := table.Table{Left: map[int]bool{1: true}}
	t.Head = []string{"nodes", "mode", "unavailable", "longest gap", "back to 95%", "failed", "unknown outcome",
		"slots finished", "holes", "time to fill", "lost"}
	for _, n := range names {
		r := all["loss-"+strings.Join(n, "-")]
		cells := []string{n[1], n[0]}
		if r.Voided || len(r.Faults) == 0 {
			cells = append(cells, "-", "-", "-", "-", "-", "-", "-", "-")
		} else {
			f := &r.Faults[0]
			finished, holes, fill := uint64(0), uint64(0), int64(0)
			if t := r.Takeovers; t != nil {
				finished, holes, fill = t.Reproposed, t.Holes, int64(t.FillNanos/max(t.Won, 1))
			}
			if i := r.Instances; i != nil && i.Holes > 0 {
				holes, fill = holes+i.Holes, max(fill, int64(i.HoleNanos/i.Holes))
			}
			cells = append(cells, result.Duration(f.Unavailable), result.Duration(f.LongestGap),
				result.Duration(f.Recovered), fmt.Sprint(r.Throughput.Failed), fmt.Sprint(r.Throughput.Unknown),
				fmt.Sprint(finished), fmt.Sprint(holes), result.Duration(fill))
		}
		t.Add(append(cells, fmt.Sprint(r.Safety.Lost))...)
	}
	b.WriteString(t.Markdown() + "\n")
}

// familyLearn writes the table that compares the learning strategies.
func familyLearn(b *strings.Builder, all map[string]*result.Result) {
	names := nameParts(all, "learn", 2)
	if len(names) == 0 {
		return
	}
	b.WriteString("**Learning strategies** (`--learn`), with one command in flight. " +
		"The learner columns give the median time from a node's vote until it learns that the slot is chosen, " +
		"including the fsync, for the fastest and the slowest node.\n\n")
	t := table.Table{Left: map[int]bool{2: true}}
	t.Head = []string{"mode", "nodes", "votes sent to", "messages per command", "first learner", "last learner",
		"response p50"}
	for _, n := range names {
		r := all["learn-"+strings.Join(n, "-")]
		first, last := int64(0), int64(0)
		for _, node := range r.Nodes {
			if p := node.Learn.P50; p > 0 {
				if first == 0 || p < first {
					first = p
				}
				last = max(last, p)
			}
		}
		t.Add(n[0], fmt.Sprint(r.Config.Nodes), n[1], threeDigits(r.Cost.Messages), result.Duration(first),
			result.Duration(last), result.Duration(r.Latency.Response.P50))
	}
	b.WriteString(t.Markdown() + "\n")
}
