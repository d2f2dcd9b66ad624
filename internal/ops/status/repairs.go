package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/remedy"
)

// repairs returns a finding for each kind of repair whose files a node still has. They do not change the cluster's state,
// because scripts wait for a healthy cluster before they delete those files.
func (s *Status) repairs() (all []Finding) {
	for _, m := range s.inspectedNodes() {
		if m.report == nil {
			continue
		}
		files := map[string][]string{}
		for _, r := range m.report.Repairs {
			files[r.What] = append(files[r.What], r.Files)
		}
		for _, what := range slices.Sorted(maps.Keys(files)) {
			c := remedy.Case{Cause: remedy.Repaired, Path: strings.Join(files[what], " ")}
			all = append(all, Finding{m.Node, fmt.Sprintf("node %d %s", m.Node, what), advice(remedy.For(c))})
		}
	}
	return all
}
