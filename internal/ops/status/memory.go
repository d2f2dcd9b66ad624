package status

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/units"
)

// memoryText describes each node's use of its memory budget, and names the fullest part if that is half full.
func (s *Status) memoryText() (text string) {
	percent := func(p adminapi.MemoryPart) int64 { return 100 * p.Used / max(p.Budget, 1) }
	for _, m := range s.all() {
		if len(m.Memory.Parts) == 0 {
			continue
		}
		text += fmt.Sprintf("  node %d: uses %s of its memory budget of %s", m.Node, units.Bytes(float64(m.Memory.Used)),
			units.Bytes(float64(m.Memory.Budget)))
		fullest := slices.MaxFunc(m.Memory.Parts, func(a, b adminapi.MemoryPart) int {
			return cmp.Compare(percent(a), percent(b))
		})
		if percent(fullest) >= 50 {
			text += fmt.Sprintf("; the part %q is %d%% full", fullest.Name, percent(fullest))
		}
		for _, r := range m.Resources {
			if r.Name == adminapi.ResourceMemory {
				text += fmt.Sprintf("; %s of %s are free", units.Bytes(float64(r.Free)), units.Bytes(float64(r.Size)))
			}
		}
		text += "\n"
	}
	if text == "" {
		return ""
	}
	return "\n" + text
}
