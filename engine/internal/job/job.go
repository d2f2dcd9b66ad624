// Package job finds the jobs of Group.WhileLeading to which a context belongs, for a Group or a client in that process.
package job

import (
	"context"
	"reflect"

	"github.com/paxbench/paxbench/wire"
)

// Job is one leadership of a group.
type Job interface {
	// Leads reports whether the job belongs to group g of the cluster with the given ID, UUID and members. The UUID is
	// empty if the caller does not know it.
	Leads(cluster wire.ClusterID, uuid string, members map[wire.NodeID]string, g wire.GroupID) bool
	// Do executes a command in this leadership or never.
	Do(ctx context.Context, cmd []byte) ([]byte, error)
}

type key struct{} // the context key of the innermost binding

type binding struct {
	job   Job
	outer *binding // the enclosing job whose end cancels this one; it is nil if there is none
}

// With returns the context for j. The end of j must cancel ctx.
func With(ctx context.Context, j Job) context.Context {
	return context.WithValue(ctx, key{}, &binding{j, innermost(ctx)})
}

// Find returns a job that matches and whose end cancels ctx, or nil. Of nested jobs it returns the outermost, because
// that leadership is the oldest: as long as it lasts, so do the others of its group.
func Find(ctx context.Context, matches func(Job) bool) (found Job) {
	for b := innermost(ctx); b != nil; b = b.outer {
		if matches(b.job) {
			found = b.job
		}
	}
	return found
}

// innermost returns the innermost job whose end cancels ctx, or nil. context.WithoutCancel keeps the values, so it looks
// for an ancestor below the job that can never be cancelled. Package context does not expose a parent, but its types that
// pass on a cancellation all embed it as their first field. If a context hides its parent, the job counts, which is safe.
//
// The public API is not enough: until the job ends, it cannot tell WithCancel(ctx) from WithCancel(WithoutCancel(ctx)).
func innermost(ctx context.Context) *binding {
	b, _ := ctx.Value(key{}).(*binding)
	for b != nil && ctx != nil && ctx.Value(key{}) == b {
		if ctx.Done() == nil {
			return nil
		}
		v := reflect.Indirect(reflect.ValueOf(ctx))
		for v.Kind() == reflect.Struct && v.NumField() > 0 {
			v = v.Field(0)
		}
		ctx = nil
		if v.Kind() == reflect.Interface && v.CanInterface() {
			ctx, _ = v.Interface().(context.Context)
		}
	}
	return b
}
