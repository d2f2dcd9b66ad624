package admission

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/internal/adminapi"
)

// BuildReport describes the check of a typed state machine's build.
func (a *Controller) BuildReport() (r adminapi.Build) {
	if a.build.digest == "" {
		return r
	}
	noOldBuild := a.stage() != identity.OtherVersion
	for _, g := range a.groups {
		b := g.Build()
		if err := b.SnapshotsHeld(); err != nil {
			r.Objection = fmt.Sprintf("group %d: %v", g.id, err)
		} else if d := b.Dropped(); noOldBuild && d.Field != "" {
			r.Dropped = d.Field
			r.Migrates = r.Migrates || d.Migrates
		}
		r.Diverged = r.Diverged || g.hashes.diverged()
	}
	for _, id := range a.replicas() {
		if a.upgrading() && a.c.Descriptor.StageOf(id) == identity.OtherSchema {
			r.OtherSchema = append(r.OtherSchema, id)
		}
	}
	return r
}
