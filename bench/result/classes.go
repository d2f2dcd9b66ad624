package result

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/render"
)

// Workload describes a user's workload.
type Workload struct {
	Name    string `json:"name"`    // of the program
	Version int    `json:"version"` // of the state machine, when the load began
}

// Class holds the response times of the operations with one name, from the clients at one place. See load.Class.
type Class struct {
	Name     string  `json:"name"`
	Place    int     `json:"place,omitempty"`
	Response Latency `json:"response_ns"`
	// Failed includes the operations with an unknown outcome. Histogram is what Response summarizes, if Failed is not 0.
	Failed    uint64    `json:"failed,omitempty"`
	Histogram Histogram `json:"histogram,omitempty"`
}

// Label names the class in a report.
func (c *Class) Label() string {
	if c.Place == 0 {
		return c.Name
	}
	return fmt.Sprintf("%s at node %d", c.Name, c.Place)
}

func classesOf(l *load.Result) (all []Class) {
	for c, h := range l.Classes {
		class := Class{Name: c.Name, Place: c.Place, Response: FromHistogram(h), Failed: l.FailedByClass[c]}
		if class.Failed > 0 {
			class.Histogram = NewHistogram(h)
		}
		all = append(all, class)
	}
	slices.SortFunc(all, func(a, b Class) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Place, b.Place)) })
	return all
}

func (r *Result) classes(p *render.Page) {
	name, t := "BY OPERATION", render.Table{Head: latencyHead}
	for _, c := range r.Classes {
		t.Add(latencyRow(c.Label(), c.Ranked())...)
		if c.Place != 0 {
			name = "BY PLACE"
		}
	}
	p.Add(name, "response times", t)
}
