// Package custom puts your own state machine under the benchmark's load, faults, audit and comparisons. Write a program
// that calls Main, and pass it to "paxbench run --node-binary". Build both from the same version of this module.
//
// The audit checks that every acknowledged command reached the state machine exactly once on every replica, and that
// all replicas returned the same results, also after restarts and snapshots. If the state machine implements
// engine.Hasher, the audit compares that hash too.
package custom

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/signal"
	"syscall"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/disk"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// Main runs one node of a benchmark, and exits the process when the node stops.
//
// command appends one of the state machine's commands to dst. It must take all its choices from r, because every
// replica calls it, with the same random numbers, for each command of the load. The log holds the load's own commands,
// so set --value-size to the typical size of yours.
func Main(newStateMachine func(wire.GroupID) engine.StateMachine, command func(dst []byte, r *rand.Rand) []byte) {
	var c cluster.NodeConfig
	if len(os.Args) != 3 || os.Args[1] != "node" || json.Unmarshal([]byte(os.Args[2]), &c) != nil {
		fmt.Fprintf(os.Stderr, "This program is a node of a benchmark. Use it like this: paxbench run --node-binary %s\n",
			os.Args[0])
		os.Exit(2)
	}
	if err := serve(c, func(g wire.GroupID) engine.StateMachine { return audit(newStateMachine(g), command) }); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serve runs the node until it fails, receives SIGTERM, or loses its parent.
func serve(c cluster.NodeConfig, machine func(wire.GroupID) engine.StateMachine) error {
	stop := make(chan os.Signal, 3)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	if c.Disk != nil {
		c.Disk = disk.New()
	}
	go func() {
		if c.Disk != nil {
			_ = c.Disk.Serve(os.Stdin, os.Stdout) // the parent reports a fault that it could not inject
		}
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop <- nil
	}()
	node, err := c.OpenWith(machine, slog.Default())
	if err != nil {
		return err
	}
	go func() { _ = node.Wait(); stop <- nil }() // Close returns the error
	ready := cluster.Ready{Ready: true, Node: uint32(c.Node), Addr: node.Addr().String(), PID: os.Getpid()}
	if err = json.NewEncoder(os.Stdout).Encode(ready); err == nil {
		<-stop
	}
	return errors.Join(err, node.Close())
}
