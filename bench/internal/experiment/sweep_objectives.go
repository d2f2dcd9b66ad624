package experiment

import (
	"fmt"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// metCount counts the runs of one combination that were checked against objectives.
type metCount struct {
	runs, missed int
	invalid      int // runs that met the objectives with figures that cannot be trusted
}

func (c metCount) String() string {
	switch {
	case c.runs == 0:
		return "-"
	case c.missed == c.runs:
		return "MISSED"
	case c.missed > 0:
		return fmt.Sprintf("MISSED in %d of %d", c.missed, c.runs)
	case c.invalid > 0:
		return "unknown"
	}
	return "met"
}

// objectives returns the counts by the name of the combination. It is empty if the sweep had no objectives.
func (r *SweepRecord) objectives() map[string]metCount {
	all := map[string]metCount{}
	for _, row := range r.Rows {
		if row.SLOsMet == nil || row.Partial {
			continue
		}
		c := all[row.name()]
		c.runs++
		if !*row.SLOsMet {
			c.missed++
		} else if row.Validity == result.Invalid && !row.Why().Judge().Usable() {
			c.invalid++
		}
		all[row.name()] = c
	}
	return all
}

// sayObjectives adds the verdict on the objectives. A row's outcome hides a miss if its run is also invalid.
func (r *SweepRecord) sayObjectives(p *render.Page, all []Summary) {
	counts := r.objectives()
	missed, met := 0, 0
	for _, s := range all {
		if c := counts[s.Name()]; c.missed > 0 {
			missed++
		} else if c.runs > 0 && c.invalid == 0 {
			met++
		}
	}
	switch {
	case missed > 0:
		p.Say("SLO", "MISSED: in %d of %d combinations; the column \"objectives\" shows which", missed, len(all))
	case met == len(all):
		p.Say("SLO", "met: in every combination")
	case len(counts) > 0:
		p.Say("SLO", "%d of %d combinations are known to meet the objectives", met, len(all))
	}
}
