package systems

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// filledRows lists the figures of a filled store. samples passes each sample to add, with the reason why it is invalid.
var filledRows = []struct {
	label, key string
	samples    func(f *Filled, add addSample)
}{
	{"writes/s", experiment.FigureOps, func(f *Filled, add addSample) {
		for _, w := range f.Writes {
			add(w.OpsPerSec, w.Invalid)
		}
	}},
	{"writes/s over all rounds", experiment.FigureOps, func(f *Filled, add addSample) { add(f.overall()) }},
	{"p99 of writes", experiment.FigureP99, func(f *Filled, add addSample) {
		for _, w := range f.Writes {
			add(float64(w.p99()), w.Invalid)
		}
	}},
	{"longest time without a write", experiment.FigureGap, func(f *Filled, add addSample) {
		var worst FilledWrites
		for _, w := range f.Writes {
			if w.LongestGap > worst.LongestGap {
				worst = w
			}
		}
		add(float64(worst.LongestGap), worst.Invalid)
	}},
	{"random reads/s", experiment.FigureOps, func(f *Filled, add addSample) {
		for _, p := range f.Reads {
			add(p.OpsPerSec, p.Invalid)
		}
	}},
	{"restart of a follower", experiment.FigureUnavailable, func(f *Filled, add addSample) {
		for _, took := range f.Restarts {
			add(float64(took), "")
		}
	}},
	{"peak memory of a node", inBytes, func(f *Filled, add addSample) { add(float64(f.Peak.Memory), "") }},
	{"peak resident size of a node", inBytes, func(f *Filled, add addSample) { add(float64(f.Peak.Resident), "") }},
	{"peak disk space of a node", inBytes, func(f *Filled, add addSample) { add(float64(f.Peak.Disk), "") }},
}

type addSample func(value float64, invalid string)

// inBytes is the key of a figure that is formatted as a size.
const inBytes = experiment.FigureLogBytes

// These rows of the table have further uses.
const (
	filledMedian = 0
	// FilledOverall is the row with the rate of all measured writes. A median could leave out the round in which a
	// compaction fell.
	FilledOverall = 1
)

// overall returns the rate of all rounds together, and why one of them is invalid.
func (f *Filled) overall() (rate float64, invalid string) {
	var ops, seconds float64
	for _, w := range f.Writes {
		ops += float64(w.Ops)
		seconds += float64(w.Ops) / w.OpsPerSec
		if w.Invalid != "" {
			invalid = w.Invalid
		}
	}
	return ops / seconds, invalid // NaN unless every round has writes, which a Cell leaves out
}

// filledCell summarizes one row for one system. A failure or a violation counts once, because there is one cluster.
func (r *Record) filledCell(system string, row int) (c Cell) {
	i := slices.IndexFunc(r.Filled, func(f Filled) bool { return f.System == system })
	if i < 0 {
		return c
	}
	if f := &r.Filled[i]; f.Error != "" || f.Safety == result.Violated {
		c.add(&f.Trial, 0, false)
	} else {
		filledRows[row].samples(f, func(value float64, invalid string) { c.add(&f.Trial, value, invalid != "") })
	}
	return c.summarized()
}

// FilledTable returns the figures of the filled store, with a column for each of the given systems.
func (r *Record) FilledTable(systems []string) render.Table {
	t := render.Table{Head: append([]string{""}, systems...)}
	for i, row := range filledRows {
		cells := []string{row.label}
		for _, system := range systems {
			if r.NotFilled[system] != "" || !slices.Contains(r.Plan.Systems, system) {
				cells = append(cells, "not run")
			} else {
				cells = append(cells, r.filledCell(system, i).Format(row.key))
			}
		}
		t.Add(cells...)
	}
	return t
}

// FilledWords describes the filled store and its load, as in "250,000 keys of 8 KiB, 4 clients x 64 in flight".
func (r *Record) FilledWords() string {
	size := r.Config.ValueSize + " B"
	if n, err := strconv.Atoi(r.Config.ValueSize); err == nil {
		size = sizeWords(n)
	}
	return fmt.Sprintf("%s keys of %s, %d clients x %d in flight", result.Count(float64(r.Config.Keys)), size,
		filledClients, filledInflight)
}

// FilledMethod describes how the filled store was measured.
func (r *Record) FilledMethod() []render.Line {
	p := &r.Plan
	warmup := r.warmupWords()
	notes := ""
	if p.PinMapped {
		notes = "; mapped files, such as etcd's database, were locked in memory, and other files were not"
	}
	if len(p.Apart) > 0 {
		notes += "; " + strings.Join(p.Apart, " and ") + " ran alone, after the others, so a drift of the machine's speed " +
			"would distort those ratios"
	}
	return []render.Line{
		{Name: "writes", Text: fmt.Sprintf("each system has one cluster, which is filled once and suspended outside its "+
			"turns, so that its compactions carry over; each of %d rounds measures %s writes to random keys, after %s of "+
			"warm-up", p.Rounds, result.Count(float64(p.roundWrites(r.Config.Keys))), warmup) + notes},
		{Name: "restart", Text: fmt.Sprintf("in %d further rounds, a follower is killed after %s of writes, and timed from "+
			"its start until it has applied every write; the strongest reads follow for %s; the follower's and the leader's "+
			"files are first read into the page cache", p.Rounds, warmup, p.Slice)},
		{Name: "peaks", Text: "the most that any node used, from the fill to the last round; memory is anonymous memory, " +
			"without the page cache; the resident size also counts the cached pages of mapped files, such as etcd's " +
			"database, which the kernel can reclaim; disk space includes the log"},
	}
}
