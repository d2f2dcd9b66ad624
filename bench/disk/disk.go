// Package disk is plumbing for the benchmark: it simulates a disk that is slow, hung, failing or full. It holds the
// released names of code that lives in an internal package.
package disk

import "github.com/paxbench/paxbench/internal/ops/faultdisk"

type (
	// Disk holds the current conditions of a node's file systems. It is safe for concurrent use.
	Disk = faultdisk.Disk
	// Conditions are the faults that a disk currently has. The zero value is a healthy disk.
	Conditions = faultdisk.Conditions
	// Counts holds the number of operations that the conditions have affected since the process started.
	Counts = faultdisk.Counts
	// Answer is the node's reply to a control request.
	Answer = faultdisk.Answer
	// Full selects which writes a full disk rejects.
	Full = faultdisk.Full
)

// The ways in which a disk can be full.
const (
	FullWrite = faultdisk.FullWrite // all writes are rejected
	FullGrow  = faultdisk.FullGrow  // writes that need new blocks are rejected
)

// New returns a healthy disk.
func New() *Disk { return faultdisk.New() }
