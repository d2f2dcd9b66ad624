package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// settingNotes reports the flags in which the nodes differ. They are no findings, because a rolling restart that changes a
// flag waits for a status without findings after each node.
func (s *Status) settingNotes() (notes []string) {
	flags := map[string]map[string][]wire.NodeID{} // by name and value
	for _, m := range s.inspectedNodes() {
		if m.report == nil || m.auxiliary {
			continue
		}
		for name, value := range m.report.Settings {
			if flags[name] == nil {
				flags[name] = map[string][]wire.NodeID{}
			}
			flags[name][value] = append(flags[name][value], m.Node)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		var parts []string
		for _, value := range slices.Sorted(maps.Keys(flags[name])) {
			parts = append(parts, value+" on "+admin.NodeList(flags[name][value]))
		}
		if len(parts) > 1 {
			notes = append(notes, fmt.Sprintf("the nodes differ in --%s: %s%s", name, strings.Join(parts, "; "),
				consequences[name]))
		}
	}
	return notes
}

// consequences explains the differences that affect more than one node's speed.
var consequences = map[string]string{
	"kv-quota":         ". The quota changes with the leader, and 0 means none",
	"kv-auto-compact":  ". The leader's setting applies",
	"strict-torn-tail": ". A node without it discards a last write that its disk has partly erased",
	"fsync":            ". A write is only as durable as the nodes that acknowledged it",
}
