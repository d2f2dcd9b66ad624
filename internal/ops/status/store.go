package status

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/units"
)

const (
	quotaNearlyUsed  = 0.9    // the part of the quota from which on it needs attention
	deletedThreshold = 10_000 // fewer deleted keys than this are not worth a compaction
)

func sizeText(n uint64) string {
	if n == 0 {
		return "-"
	}
	return units.Bytes(float64(n))
}

// storeTable returns the table of the nodes' states, or "" if no node reports its size.
func (s *Status) storeTable() string {
	t := render.Table{Head: []string{"NODE", "KEYS", "DELETED", "STATE", "QUOTA", "STORE FILES", "SNAPSHOT NEEDS"}}
	for _, m := range s.all() {
		if st := m.Store; st != (adminapi.Store{}) {
			t.Add(fmt.Sprint(m.Node), units.Count(float64(st.Keys)), units.Count(float64(st.DeletedKeys)),
				sizeText(st.Bytes), sizeText(st.QuotaBytes), sizeText(st.DiskBytes), sizeText(st.SnapshotRoom))
		}
	}
	if t.Rows == nil {
		return ""
	}
	return "\n" + t.Text()
}

// quotaFindings reports a state that is about to reach its quota. All replicas have the same, so one finding is enough.
func (s *Status) quotaFindings() []Finding {
	for _, m := range s.inspectedNodes() {
		if m.Store.QuotaUsed >= quotaNearlyUsed {
			return []Finding{{What: fmt.Sprintf("the store has used %.0f%% of its quota; at the quota, it refuses writes "+
				"that would grow it", 100*m.Store.QuotaUsed),
				Do: "raise serve --kv-quota on all nodes, or delete keys and then run\n" + s.compactCommand()}}
		}
	}
	return nil
}

// growthFindings reports a store that refuses to grow. The findings of the members say what they lack.
func (s *Status) growthFindings() []Finding {
	for _, m := range s.inspectedNodes() {
		if m.RefusesGrowth {
			return []Finding{{What: "the store refuses writes that would grow it, because too many nodes are short of " +
				"memory or disk space", Do: "give the nodes more, or delete keys and then run\n" + s.compactCommand()}}
		}
	}
	return nil
}

// compactionNotes advises a compaction if most keys are deleted ones. It is not a finding, because no node is at risk.
func (s *Status) compactionNotes() []string {
	for _, m := range s.inspectedNodes() {
		if st := m.Store; st.DeletedKeys > st.Keys && st.DeletedKeys >= deletedThreshold {
			return []string{fmt.Sprintf("%s of %s keys are deleted ones, and still take space. Set serve "+
				"--kv-auto-compact, or run: %s", units.Count(float64(st.DeletedKeys)),
				units.Count(float64(st.DeletedKeys+st.Keys)), s.compactCommand())}
		}
	}
	return nil
}

func (s *Status) compactCommand() string { return "paxbench kv compact " + s.targetFlags() }
