// Package workload describes what the clients of a state machine do, so that a benchmark can do it.
//
// One Workload serves every way to measure. enginetest.BenchmarkWorkload runs it under go test -bench. A program that
// passes it to custom.Serve, in package bench/custom, works with the flag --workload of paxbench's run, load, search,
// sweep, failover and compare.
package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// Workload is a load on a state machine. Only Next is required.
//
// Next and Check run in the client. They are never called concurrently for one client, but they are for different
// clients, which may even be in different processes. They must not block.
type Workload struct {
	// Configure adjusts each node that the benchmark starts. It sets NewStateMachine, and perhaps StateMachineVersion,
	// which is in force before SetUp runs. If it is nil, paxbench starts its own key-value store. The load generator
	// also calls it, with an empty Config, so open files only in NewStateMachine.
	Configure func(*engine.Config)

	// SetUp prepares the state once before each run, and is not measured. groups[0] is group 1. On a running cluster,
	// it may find the state of an earlier run.
	SetUp func(ctx context.Context, groups []Group) error

	// Next fills in a client's next operation. Its earlier ones may still be in flight.
	Next func(c *Client, op *Op)

	// Check returns an error if an acknowledged operation has a wrong result, which fails the benchmark. It must not keep
	// op or result.
	Check func(op *Op, result []byte) error
}

// Group is one replicated state machine. It is safe for concurrent use.
type Group interface {
	Do(ctx context.Context, cmd []byte) ([]byte, error)
	Read(ctx context.Context, req []byte) ([]byte, error)
}

// Client is one source of operations.
type Client struct {
	Number int        // from 0
	Seq    uint64     // counts its operations from 0; it may skip ahead between compare's slices, but never repeats
	Groups int        // the number of groups in the cluster
	Rand   *rand.Rand // seeded, so that a run can be repeated
}

// Op is one operation.
type Op struct {
	// Request is the command or the query. Next gets an empty buffer here, to which it can append without allocating.
	Request []byte
	Read    bool         // Request is a query
	Group   wire.GroupID // preset to each group in turn
	Name    string       // if it is set, reports give the latencies for each name; use only a few
	Tag     uint64       // for Next to tell Check what to expect

	// Again continues a read with another request, as in a read-modify-write. Check sets it after it has changed Request,
	// and perhaps Read and Group. All steps count as one operation.
	Again bool

	buffer []byte
	groups int
}

// ErrInvalidOp marks an error of Begin or End that is a mistake in the workload, and not a wrong result.
var ErrInvalidOp = errors.New("workload: invalid operation")

// Begin makes op the client's next operation. It is for programs that drive a workload.
func (w *Workload) Begin(c *Client, op *Op) error {
	*op = Op{Request: op.buffer[:0], Group: wire.GroupID(c.Seq%uint64(c.Groups) + 1), buffer: op.buffer, groups: c.Groups}
	w.Next(c, op)
	c.Seq++
	return op.adopt()
}

// End checks the result of op, and reports whether op now holds a further request. It is for programs that drive a
// workload.
func (w *Workload) End(op *Op, result []byte) (again bool, err error) {
	if w.Check == nil {
		return false, nil
	}
	read := op.Read
	op.Again = false
	switch err := w.Check(op, result); {
	case err != nil:
		return false, fmt.Errorf("%.60q: %w", op.Request, err)
	case !op.Again:
		return false, nil
	case !read:
		return false, fmt.Errorf("%w: Check set Op.Again after a command, but only a read can be continued", ErrInvalidOp)
	}
	err = op.adopt()
	return err == nil, err
}

// adopt validates the request and copies it, because it may be in memory that the workload keeps or reuses.
func (op *Op) adopt() error {
	switch {
	case op.Group < 1 || int(op.Group) > op.groups:
		return fmt.Errorf("%w: Op.Group is %d, but the cluster has the groups 1 to %d", ErrInvalidOp, op.Group, op.groups)
	case len(op.Request) > wire.CommandBytesMax:
		return fmt.Errorf("%w: Op.Request has %d bytes, and the limit is %d", ErrInvalidOp, len(op.Request),
			wire.CommandBytesMax)
	}
	op.buffer = append(op.buffer[:0], op.Request...)
	op.Request = op.buffer
	return nil
}
