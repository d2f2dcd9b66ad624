// Package job lets a remote client recognize the context of a job that Group.WhileLeading runs in the same process.
package job

import (
	"context"

	"github.com/paxbench/paxbench/wire"
)

// Key is the context key of the innermost Job.
type Key struct{}

// Job is one leadership of a group.
type Job interface {
	// Leads reports whether the job belongs to group g of the cluster with the given ID, UUID and members. The UUID is
	// empty if the caller does not know it.
	Leads(cluster wire.ClusterID, uuid string, members map[wire.NodeID]string, g wire.GroupID) bool
	// Do executes a command in this leadership or never.
	Do(ctx context.Context, cmd []byte) ([]byte, error)
}
