package report

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/internal/render"
)

// filledFile is the published comparison with a filled store. It may be of another commit than the other records, so
// the pages name its commit.
const filledFile = "systems-filled.json"

// readFilled returns nil if dir has no filledFile.
func readFilled(dir fs.FS) (r *systems.Record, err error) {
	err = records(dir, "systems", func(name string, text []byte) (err error) {
		if name != filledFile {
			return nil
		}
		if r, err = systems.Decode(text); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if r == nil || len(r.Filled) == 0 || r.Partial {
			return fmt.Errorf("%s: the file is not a complete record of 'paxbench systems --parts filled'", name)
		}
		return nil
	})
	return r, err
}

// writeFilled writes the section about the filled store.
func (p *Published) writeFilled(b *strings.Builder, where string) {
	r := p.filled
	if r == nil {
		return
	}
	t := r.FilledTable(r.Plan.Systems)
	for _, row := range t.Rows {
		if !strings.HasPrefix(row[0], "p99") {
			row[0] = capitalized(row[0])
		}
	}
	fmt.Fprintf(b, "## How do they compare with a filled store?\n\nThe load has %s.\n\n%s", render.EscapeMarkdown(r.FilledWords()),
		p.recordedBy("make results-filled", where, filledFile, r.Env))
	if level := r.Confidence(); level > 0 {
		fmt.Fprintf(b, " The intervals have %s confidence, but the rounds of one cluster are not independent.",
			experiment.FormatConfidence(level))
	}
	fmt.Fprintf(b, "\n\n%s\n", t.Markdown())
	writeLines(b, verdictsOf(r))
	b.WriteString(seeMethod + "\n\n")
}

const packsCalls = "paxbench's client packs concurrent calls into one request, and the others send a request for each."

// filledSettings returns the settings that the section on the small store does not show.
func (p *Published) filledSettings() (lines []render.Line) {
	for _, name := range p.filled.Plan.Systems {
		s := p.filled.Systems[name]
		if s == nil {
			continue
		}
		settings := slices.Clone(s.Settings)
		if len(p.systems) > 0 {
			if shown := p.systems[0].Systems[name]; shown != nil && shown.Version == s.Version {
				settings = slices.DeleteFunc(settings, func(text string) bool { return slices.Contains(shown.Settings, text) })
			}
		}
		if len(settings) > 0 {
			lines = append(lines, render.Line{Name: "settings of " + s.Part().Words, Text: strings.Join(settings, "; ")})
		}
	}
	return lines
}

// addFilledRow adds the filled store to the README's table, and returns the sentences about it.
func (p *Published) addFilledRow(t *render.Table) (note string) {
	r := p.filled
	if r == nil {
		return ""
	}
	first := p.systems[0]
	cells := append([]string{"Filled store"}, r.FilledTable(first.Plan.Systems).Rows[systems.FilledOverall]...)
	cells[1] = r.FilledWords() + ": writes/s"
	t.Add(cells[len(cells)-len(t.Head):]...)

	note = "\n- The [filled store](BENCHMARKS.md#how-do-they-compare-with-a-filled-store) is a separate comparison"
	if own := otherFacts(r.Env, machineOf(first.Env)); own != "" {
		note += ", on " + own
	}
	note += ", and its rate covers all rounds. There, " + packsCalls
	for _, name := range r.Plan.Systems {
		if why, _, _ := strings.Cut(r.NotFilled[name], ";"); why != "" {
			note += "\n- " + render.EscapeMarkdown(fmt.Sprintf("%s was not run with the filled store: %s.", name, why))
		}
	}
	return note
}
