package report

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// publishedSystems is a published comparison of systems under one condition.
type publishedSystems struct {
	*systems.Record
	file, condition string
	delay           time.Duration // between nodes, one way
}

const thisMachine = "This machine"

const longRunCaveat = " Each system has one [long run](docs/benchmark/comparing-systems.md#long-runs), so a single stall " +
	"of the disk can decide the longest time without a write."

// systemsFile matches the names of the published comparisons. A name gives the condition. A file such as
// systems-10ms.json was measured on the hosts of bench/lab.sh, with that delay between them.
var systemsFile = regexp.MustCompile(`^systems(?:-(one-region|cloud|across-regions|\d+ms))?\.json$`)

// readSystems returns the published comparisons, ordered by their delay.
func readSystems(dir fs.FS) (all []publishedSystems, err error) {
	err = records(dir, "systems", func(name string, text []byte) error {
		m := systemsFile.FindStringSubmatch(name)
		if m == nil {
			return nil
		}
		r, err := systems.Decode(text)
		if err == nil && r == nil {
			err = errors.New("the file was not written by 'paxbench systems'")
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		condition := cmp.Or(capitalized(strings.ReplaceAll(m[1], "-", " ")), thisMachine)
		delay, _ := time.ParseDuration(m[1]) // 0 if the name has none
		if delay > 0 {
			condition = "Network namespaces " + nanos.short(float64(delay)) + " apart"
		}
		rtt, _ := time.ParseDuration(r.Config.Extra["link_rtt"])
		all = append(all, publishedSystems{r, name, condition, delay + rtt/2})
		return nil
	})
	// A record in which no run succeeded has no delay, and must still not come before systems.json.
	slices.SortFunc(all, func(a, b publishedSystems) int { return cmp.Or(cmp.Compare(a.delay, b.delay), len(a.file)-len(b.file)) })
	return all, err
}

func capitalized(s string) string { return strings.ToUpper(s[:min(1, len(s))]) + s[min(1, len(s)):] }

// systemsRow is one figure of all systems.
type systemsRow struct {
	of    publishedSystems
	label string
	key   string // the figure's unit
	cell  func(system string) systems.Cell
	text  func(system string) string // nil means the formatted cell

	caveat string // follows the row's name if the README calls it the weakest

	common bool // every condition has this row
	brief  bool // the README shows it
}

// rows returns the figures to publish. Only a comparison that is first has rows that are not common.
func (r publishedSystems) rows(first bool) (all []systemsRow) {
	const ops, p50, p99 = experiment.FigureOps, experiment.FigureP50, experiment.FigureP99
	add := func(w systemsRow) {
		if w.of = r; w.common || first {
			all = append(all, w)
		}
	}
	for _, l := range r.Plan.Loads() {
		words, plain := r.LoadWords(l), l.Variant == ""
		if plain {
			words += ", " + r.ValueWords(l)
		}
		figure := func(name, key string, common, brief bool) {
			add(systemsRow{label: words + ": " + name, key: key, common: common, brief: brief,
				cell: func(s string) systems.Cell {
					rate, median, tail := r.Latency(s, l)
					return map[string]systems.Cell{ops: rate, p50: median, p99: tail}[key]
				}})
		}
		switch common := plain || l.Variant == systems.Large; {
		case l.Outstanding == 1: // its throughput would be the same figure again
			figure("median latency", p50, common, plain && first)
		case l.Variant == systems.Open: // its throughput is given
			figure("median latency", p50, true, true)
			figure("p99", p99, true, false)
		case l.Variant == systems.Reads:
			figure("operations/s", ops, false, false)
		default:
			figure("writes/s", ops, common, plain && l.Outstanding == systems.Callers)
		}
		if plain && l.Outstanding == systems.Callers {
			words = r.LoadWords(l)
			figure("p99", p99, false, false)
		}
	}
	for i := 0; i < len(systems.LongColumns) && r.Plan.Long > 0; i++ {
		add(systemsRow{key: systems.LongKeys[i], brief: i == 0, caveat: longRunCaveat,
			cell:  func(s string) systems.Cell { return r.Long(s, i) },
			label: fmt.Sprintf("%d callers, one run of %g s: %s", systems.Callers, r.Plan.Long.Seconds(), systems.LongColumns[i])})
	}
	for _, fault := range r.Plan.AllFaults() {
		add(systemsRow{label: capitalized(r.FaultWords(fault)) + ": time without writes",
			brief: fault == "kill" || !slices.Contains(r.Plan.Faults, fault), // the pause at equal timeouts
			cell:  func(s string) systems.Cell { return r.Outage(s, fault) },
			text:  func(s string) string { return r.FormatOutage(s, fault) }})
		if words := fmt.Sprintf(" failed in the first %g s", r.Plan.Window.Seconds()); r.Plan.Window > 0 {
			add(systemsRow{label: "The same: writes that" + words + ", over all rounds",
				cell: func(string) (none systems.Cell) { return none },
				text: func(s string) string { return cmp.Or(strings.Replace(r.FormatFailed(s, fault), words, "", 1), "-") }})
		}
	}
	return all
}

// systemsRows returns the rows of all conditions.
func (p *Published) systemsRows() (all []systemsRow) {
	for i, r := range p.systems {
		all = append(all, r.rows(i == 0)...)
	}
	return all
}

// systemsTable returns the rows that keep accepts, with a column for each system. If named is set, each condition is
// named in its first row. A cell holds one statement; any second one is returned as a note.
func (p *Published) systemsTable(named bool, keep func(systemsRow) bool) (t render.Table, notes string) {
	names, last := p.systems[0].Plan.Systems, ""
	if t.Head = append([]string{""}, names...); named {
		t.Head, t.Left = append([]string{"Condition"}, t.Head...), map[int]bool{1: true}
	}
	for _, w := range slices.DeleteFunc(p.systemsRows(), func(w systemsRow) bool { return !keep(w) }) {
		cells := []string{"", w.label}
		if links, _, _ := strings.Cut(w.of.Config.Network(), ";"); w.of.file != last {
			cells[0], last = w.of.condition+strings.TrimPrefix(links, "links between nodes"), w.of.file
			if delay := w.of.Config.Extra["sync_time"]; delay != "" {
				cells[0] += ", " + delay + " added to each sync"
			}
		}
		for _, name := range names {
			text := w.cell(name).Format(w.key)
			if w.text != nil {
				text = w.text(name)
			}
			text, more, ok := strings.Cut(text, "; ")
			if cells = append(cells, text); ok {
				subject, _, _ := strings.Cut(w.label, ":")
				notes += "- " + render.EscapeMarkdown(fmt.Sprintf("%s: %s had %s rounds.", subject, name, more)) + "\n"
			}
		}
		t.Add(cells[len(cells)-len(t.Head):]...)
	}
	return t, notes
}

// lead returns how many times better this engine's median is than the best other system's. It is infinite if this
// engine wins the row: if its whole interval is better than each other system's.
func (w *systemsRow) lead(names []string) float64 {
	own, lead, wins := w.cell(systems.Own), math.Inf(1), true
	for _, name := range names {
		switch other := w.cell(name); {
		case name == systems.Own || own.Runs == 0 || other.Values == nil:
		case own.Values == nil: // it failed or was unsafe
			return 0
		case w.key == experiment.FigureOps:
			lead, wins = min(lead, own.Median/other.Median), wins && own.Lo > other.Hi
		default:
			lead, wins = min(lead, other.Median/own.Median), wins && own.Hi < other.Lo
		}
	}
	if wins {
		return math.Inf(1)
	}
	return lead
}

// systemsBrief returns the README's table, and a sentence about it. The table includes this engine's worst row, unless
// it wins all.
func (p *Published) systemsBrief() (t render.Table, note string) {
	worst, least := systemsRow{}, math.Inf(1)
	for _, w := range p.systemsRows() {
		if lead := w.lead(p.systems[0].Plan.Systems); lead < least {
			worst, least = w, lead
			note = fmt.Sprintf("\n- In the full comparison, paxbench's weakest row is \"%s\" (%s).",
				render.EscapeMarkdown(w.label), strings.ToLower(w.of.condition)) + w.caveat
		}
	}
	t, _ = p.systemsTable(len(p.systems) > 1, func(w systemsRow) bool {
		return w.brief || w.of == worst.of && w.label == worst.label
	})
	return t, note
}

// writeSystems writes the section that compares whole systems.
func (p *Published) writeSystems(b *strings.Builder, where string) {
	if len(p.systems) == 0 {
		return
	}
	b.WriteString("## How does it compare with etcd, NATS and ZooKeeper?\n\n")
	first := p.systems[0]
	b.WriteString("All systems get the same load, which we chose. " + seeMethod + "\n\n")
	if t, _ := p.systemsTable(true, func(w systemsRow) bool { return w.common }); t.Rows != nil {
		b.WriteString(t.Markdown() + "\n")
	}
	method, verdicts := p.systemsMethod()
	writeLines(b, append(slices.DeleteFunc(method, func(l render.Line) bool { return !describesLoad(l) }), verdicts...))
	b.WriteString("Records:\n\n")
	for _, r := range p.systems {
		fmt.Fprintf(b, "- %s: %s%s.\n", r.condition, render.Link(r.file, where+"/"+r.file), p.setting(r.Env))
	}
	b.WriteString("\n")
	if t, notes := p.systemsTable(false, func(w systemsRow) bool { return !w.common }); t.Rows != nil {
		fmt.Fprintf(b, "### More figures\n\nCondition: %s%s. The load and the data are as above, unless a row says otherwise.",
			strings.ToLower(first.condition), p.setting(first.Env))
		if first.Plan.Long > 0 {
			b.WriteString(longRunCaveat)
		}
		if len(first.Plan.AllFaults()) > 0 {
			fmt.Fprintf(b, " The rows with a fault have a load of %s writes/s.", result.Count(first.Plan.Rate))
			if first.Plan.Window > 0 {
				b.WriteString(" Only paxbench's client resends a write, so its share of failed writes can be the lower one " +
					"although its outage is the longer. Compare the systems by the time without writes.")
			}
		}
		fmt.Fprintf(b, "\n\n%s\n", t.Markdown())
		if notes != "" {
			b.WriteString(notes + "\n")
		}
	}
}

// describesLoad reports whether a line of the method says what the load is, which a reader needs beside the tables.
func describesLoad(l render.Line) bool {
	name, _, _ := strings.Cut(l.Name, ", ") // a condition may follow
	return name == "load" || name == "data" || name == "open loop"
}

// writeLines writes the lines of a report as a list. A line of three or more clauses becomes a nested list.
func writeLines(b *strings.Builder, lines []render.Line) {
	for _, l := range lines {
		text := withoutPaths(l.Text)
		if clauses := strings.Split(text, "; "); len(clauses) >= 3 {
			writeNested(b, capitalized(l.Name), clauses)
		} else {
			fmt.Fprintf(b, "- **%s**: %s.\n", render.EscapeMarkdown(capitalized(l.Name)), render.EscapeMarkdown(text))
		}
	}
	if len(lines) > 0 {
		b.WriteString("\n")
	}
}

// writeNested writes one entry of a list, with its items in a list below it.
func writeNested(b *strings.Builder, name string, items []string) {
	fmt.Fprintf(b, "- **%s**:\n", render.EscapeMarkdown(name))
	for _, item := range items {
		fmt.Fprintf(b, "  - %s\n", render.EscapeMarkdown(item))
	}
}

// systemsMethod returns the method of all conditions, and their verdicts. It leaves out what the page or the manual says
// elsewhere.
func (p *Published) systemsMethod() (lines, verdicts []render.Line) {
	var said []render.Line
	say := func(name, text string) { lines = append(lines, render.Line{Name: name, Text: text}) }
	all := *p.systems[0].Record // collects the runs of all conditions
	for i, r := range p.systems {
		suffix := ""
		if i > 0 {
			suffix = ", " + strings.ToLower(r.condition)
			all.Outages, all.LongRuns = slices.Concat(all.Outages, r.Outages), slices.Concat(all.LongRuns, r.LongRuns)
			for _, c := range r.Curves {
				c.System += suffix
				all.Curves = append(slices.Clip(all.Curves), c)
			}
		}
		for _, l := range r.Method() {
			if slices.Contains(said, l) || slices.Contains(strings.Fields("network disk machine timeout failed stall"), l.Name) ||
				l.Name == "faults" && r.Plan.OwnClients || l.Name == "figures" && p.machine() != "" && r.Confidence() > 0 {
				continue
			}
			said = append(said, l)
			say(l.Name+suffix, l.Text)
		}
		if r.Partial {
			verdicts = append(verdicts, render.Line{Name: "note" + suffix, Text: "the comparison was interrupted"})
		}
	}
	return lines, append(verdicts, verdictsOf(&all)...)
}

// verdictsOf returns what a comparison says about safety, and about runs that failed or are invalid. Errors and remedies
// are meant for the person who ran it, so they stay in the record.
func verdictsOf(r *systems.Record) (lines []render.Line) {
	for _, l := range r.Page().Lines {
		if strings.HasPrefix(l.Text, systems.DisturbedNote) { // the figures are marked
			continue
		}
		switch l.Name {
		case "FAILED":
			run, failure, _ := strings.Cut(l.Text, ": ")
			l.Text = run + ": " + errorInRecord
			if strings.Contains(failure, "for lack of memory") { // a record has only the error's text
				l.Text = run + ": the machine ran out of memory"
			}
		case "NOTE":
			l.Text, _, _ = strings.Cut(l.Text, "; ")
		}
		lines = append(lines, render.Line{Name: strings.ToLower(l.Name), Text: l.Text})
	}
	return lines
}
