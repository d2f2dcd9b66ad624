package report

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/base/plaintext"
	"github.com/paxbench/paxbench/internal/base/units"
	"github.com/paxbench/paxbench/internal/bench/systems"
)

// publishedSystems is a published comparison of systems under one condition.
type publishedSystems struct {
	*systems.Record
	file, condition string
	delay           time.Duration // between nodes, one way
}

const thisMachine = "This machine"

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
		add(systemsRow{key: systems.LongKeys[i], brief: i == 0, cell: func(s string) systems.Cell { return r.Long(s, i) },
			label: fmt.Sprintf("%d callers, one run of %g s: %s", systems.Callers, r.Plan.Long.Seconds(), systems.LongColumns[i])})
	}
	for _, fault := range r.Plan.AllFaults() {
		add(systemsRow{label: capitalized(r.FaultWords(fault)) + ": time without writes",
			brief: fault == "kill" || !slices.Contains(r.Plan.Faults, fault), // the pause at equal timeouts
			cell:  func(s string) systems.Cell { return r.Outage(s, fault) },
			text:  func(s string) string { return r.FormatOutage(s, fault) }})
		if words := fmt.Sprintf(" failed in the first %g s", r.Plan.Window.Seconds()); r.Plan.Window > 0 {
			add(systemsRow{label: "The same: writes that" + words, cell: func(string) (none systems.Cell) { return none },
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
func (p *Published) systemsTable(named bool, keep func(systemsRow) bool) (t table.Table, notes string) {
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
				notes += "- " + table.Escape(fmt.Sprintf("%s: %s had %s rounds.", subject, name, more)) + "\n"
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
func (p *Published) systemsBrief() (t table.Table, note string) {
	worst, least := systemsRow{}, math.Inf(1)
	for _, w := range p.systemsRows() {
		if lead := w.lead(p.systems[0].Plan.Systems); lead < least {
			worst, least = w, lead
			note = fmt.Sprintf("\n- In the full comparison, paxbench's weakest row is \"%s\" (%s).",
				table.Escape(w.label), strings.ToLower(w.of.condition))
		}
	}
	t, _ = p.systemsTable(len(p.systems) > 1, func(w systemsRow) bool {
		return w.brief || w.of == worst.of && w.label == worst.label
	})
	return t, note
}

// measuredLinks describes what the shaped links did. Each system gets the same settings, but the proxies compete with
// it for the cores, so the round trip is given for each system.
func (r publishedSystems) measuredLinks() string {
	var fullest float64
	trips := units.List(r.Plan.Systems, ", ", func(name string) string {
		var least, most int64
		for _, l := range r.Plan.Loads() {
			if link := r.Link(name, l); link != nil && link.RoundTrip > 0 {
				least, most = min(cmp.Or(least, math.MaxInt64), link.RoundTrip), max(most, link.RoundTrip)
				fullest = max(fullest, link.Utilization)
			}
		}
		if most == 0 {
			return table.Escape(name) + " unknown"
		}
		return fmt.Sprintf("%s %s to %s", table.Escape(name), result.Duration(least), result.Duration(most))
	})
	text := fmt.Sprintf("  - Measured round trips: %s.\n", trips)
	if fullest > 0 { // a link without a bandwidth limit is never full
		text += fmt.Sprintf("  - Links were up to %s full.\n", result.Percent(fullest))
	}
	return text
}

// emulatedLinks explains the conditions with shaped links.
const emulatedLinks = "- The links are [proxies](docs/benchmark/comparing-systems.md#conditions) that share the cores, " +
	"which hurts a system that sends more messages. The clients' connections are not shaped. Syncs are " +
	"slowed only where the condition says so.\n"

// writeSystems writes the section that compares whole systems. It adds the picture of the headline figures to plots,
// for the README.
func (p *Published) writeSystems(b *strings.Builder, where string, plots map[string]string) {
	if len(p.systems) == 0 {
		return
	}
	b.WriteString("## How does it compare with etcd, NATS and ZooKeeper?\n\n")
	first := p.systems[0]
	if c := systemsHeadlines(first.Record); c != nil && first.condition == thisMachine {
		plots[systemsHeadlinePlot] = c.file()
	}
	method := p.systemsMethod()
	b.WriteString("All systems get the same load. [Compare systems](docs/benchmark/comparing-systems.md) describes the " +
		"method.\n\n")
	writeLines(b, slices.DeleteFunc(slices.Clone(method), func(l table.Line) bool { return !describesLoad(l) }))
	if t, _ := p.systemsTable(true, func(w systemsRow) bool { return w.common }); t.Rows != nil {
		b.WriteString(t.Markdown() + "\n")
	}
	caveat := ""
	for _, r := range p.systems {
		fmt.Fprintf(b, "- %s: %s%s.\n", r.condition, plaintext.Link(r.file, where+"/"+r.file), p.setting(r.Env))
		if r.Config.Network() != "" {
			b.WriteString(r.measuredLinks())
			caveat = emulatedLinks
		}
	}
	b.WriteString(caveat + "\n")
	if t, notes := p.systemsTable(false, func(w systemsRow) bool { return !w.common }); t.Rows != nil {
		fmt.Fprintf(b, "### More figures\n\nCondition: %s%s. The load and the data are as above, unless a row says otherwise.",
			strings.ToLower(first.condition), p.setting(first.Env))
		if len(first.Plan.AllFaults()) > 0 {
			fmt.Fprintf(b, " The rows with a fault have a load of %s writes/s.", result.Count(first.Plan.Rate))
		}
		fmt.Fprintf(b, "\n\n%s\n", t.Markdown())
		if notes != "" {
			b.WriteString(notes + "\n")
		}
	}
	b.WriteString("### Method and safety\n\n")
	writeLines(b, slices.DeleteFunc(method, describesLoad))
	b.WriteString("### Settings, and what is unfair in either direction\n\n")
	first.writeSettings(b)
	for _, part := range first.Unfair() {
		heading := strings.TrimSpace(capitalized(strings.ToLower(part.Name)) + " " + part.Words)
		fmt.Fprintf(b, "\n**%s:**\n\n- %s\n", heading, strings.Join(part.Text, "\n- "))
	}
	b.WriteString("\n")
}

// describesLoad reports whether a line of the method says what the load is, which a reader needs before the tables.
func describesLoad(l table.Line) bool { return l.Name == "load" || l.Name == "data" }

// writeLines writes the lines of a report as a list. A line of three or more clauses becomes a nested list.
func writeLines(b *strings.Builder, lines []table.Line) {
	for _, l := range lines {
		text := withoutPaths(l.Text)
		if clauses := strings.Split(text, "; "); len(clauses) >= 3 {
			writeNested(b, capitalized(l.Name), clauses)
		} else {
			fmt.Fprintf(b, "- **%s**: %s.\n", table.Escape(capitalized(l.Name)), table.Escape(text))
		}
	}
	if len(lines) > 0 {
		b.WriteString("\n")
	}
}

// writeNested writes one entry of a list, with its items in a list below it.
func writeNested(b *strings.Builder, name string, items []string) {
	fmt.Fprintf(b, "- **%s**:\n", table.Escape(name))
	for _, item := range items {
		fmt.Fprintf(b, "  - %s\n", table.Escape(item))
	}
}

// systemsMethod returns the method of all conditions, and their verdicts. It leaves out what the page or the manual says
// elsewhere.
func (p *Published) systemsMethod() (lines []table.Line) {
	var said []table.Line
	say := func(name, text string) { lines = append(lines, table.Line{Name: name, Text: text}) }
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
			say("note"+suffix, "the comparison was interrupted")
		}
	}
	for _, l := range all.Page().Lines {
		if !strings.HasPrefix(l.Text, systems.DisturbedNote) { // the figures are marked
			say(strings.ToLower(l.Name), l.Text)
		}
	}
	return lines
}

// writeSettings writes each setting once: under its system, or under all the systems that share it.
func (r publishedSystems) writeSettings(b *strings.Builder) {
	settings := func(name string) []string {
		if r.Systems[name] == nil {
			return nil
		}
		text := r.Systems[name].Part().Text
		return append(strings.Split(text[0], "; "), text[1:]...) // the first line has two promises
	}
	groups := map[string][]string{} // by the systems that have them
	for _, name := range r.Plan.Systems {
		for _, text := range settings(name) {
			owners := slices.DeleteFunc(slices.Clone(r.Plan.Systems), func(s string) bool {
				return !slices.Contains(settings(s), text)
			})
			if group := strings.Join(owners, ", "); owners[0] == name {
				groups[group] = append(groups[group], text)
			}
		}
	}
	for _, name := range r.Plan.Systems {
		if groups[name] != nil {
			writeNested(b, r.Systems[name].Part().Words, groups[name]) // with its version
			delete(groups, name)
		}
	}
	for _, shared := range slices.Sorted(maps.Keys(groups)) {
		writeNested(b, shared, groups[shared])
	}
}
