package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/units"
)

// This file generates the method and the settings of the published comparisons, for the page on comparing systems.

// seeMethod links from BENCHMARKS.md to the block.
const seeMethod = "See [what is unfair](docs/benchmark/comparing-systems.md#what-is-unfair), and the " +
	"[method and settings](docs/benchmark/comparing-systems.md#method)."

// methodBlock returns "" if no comparison is recorded.
func (p *Published) methodBlock() string {
	if len(p.systems) == 0 && p.filled == nil {
		return ""
	}
	var b strings.Builder
	b.WriteString("\n### What is unfair\n\n")
	p.writeUnfair(&b)
	b.WriteString("### Method\n\n")
	if len(p.systems) > 0 {
		for _, r := range p.systems {
			if r.Config.Network() != "" {
				fmt.Fprintf(&b, "- **%s**:\n%s", r.condition, r.measuredLinks())
			}
		}
		method, _ := p.systemsMethod()
		writeLines(&b, slices.DeleteFunc(method, describesLoad))
		b.WriteString("### Settings\n\n")
		p.systems[0].writeSettings(&b)
		b.WriteString("\n")
	}
	if p.filled != nil {
		b.WriteString("### With the filled store\n\n")
		writeLines(&b, slices.Concat(p.filled.FilledMethod(), p.filledSettings()))
	}
	return b.String()
}

func (p *Published) writeUnfair(b *strings.Builder) {
	list := func(heading string, items ...string) {
		fmt.Fprintf(b, "**%s:**\n\n- %s\n\n", heading, strings.Join(items, "\n- "))
	}
	for _, part := range p.unfair() {
		list(strings.TrimSpace(capitalized(strings.ToLower(part.Name))+" "+part.Words), part.Text...)
	}
	if slices.ContainsFunc(p.systems, func(r publishedSystems) bool { return r.Config.Network() != "" }) {
		list("Unfair with shaped links", "The links are proxies that share the cores, which hurts a system that sends "+
			"more messages. The clients' connections are not shaped.")
	}
	if p.filled != nil {
		list("Unfair with the filled store", packsCalls,
			"A suspended cluster keeps its memory, which leaves the others less page cache.")
	}
}

// unfair returns what is unfair in any of the conditions. An item that the first condition lacks names its own.
func (p *Published) unfair() (all []render.Part) {
	said := map[string]bool{}
	for n, r := range p.systems {
		for i, part := range r.Unfair() {
			if i == len(all) {
				all = append(all, render.Part{Name: part.Name, Words: part.Words})
			}
			for _, item := range part.Text {
				if said[item] {
					continue
				}
				said[item] = true
				if n > 0 {
					item = p.conditionsWith(item) + ": " + item
				}
				all[i].Text = append(all[i].Text, item)
			}
		}
	}
	return all
}

// conditionsWith names the conditions that have an item in their list of what is unfair.
func (p *Published) conditionsWith(item string) string {
	var names []string
	for _, r := range p.systems {
		if slices.ContainsFunc(r.Unfair(), func(part render.Part) bool { return slices.Contains(part.Text, item) }) {
			names = append(names, strings.ToLower(r.condition))
		}
	}
	return capitalized(strings.Join(names, ", "))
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
			return render.EscapeMarkdown(name) + " unknown"
		}
		return fmt.Sprintf("%s %s to %s", render.EscapeMarkdown(name), result.Duration(least), result.Duration(most))
	})
	text := fmt.Sprintf("  - Measured round trips: %s.\n", trips)
	if fullest > 0 { // a link without a bandwidth limit is never full
		text += fmt.Sprintf("  - The busiest link was %s full.\n", result.Percent(fullest))
	}
	return text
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
