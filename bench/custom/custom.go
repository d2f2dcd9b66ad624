// Package custom puts your own workload and state machine under the benchmark's faults, audit and comparisons. Write a
// program that calls Serve, and pass it to paxbench as --workload. Build both from the same version of this module.
//
// If the benchmark starts the nodes with your state machine, the audit checks that every acknowledged command reached it
// exactly once on every replica, and that all replicas returned the same results, also after restarts and snapshots. It
// also compares their states, by their snapshots and by engine.Hasher. The report says what was not checked.
package custom

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// Serve runs a node or a load generator for w, and then exits, if paxbench has started this process. Otherwise it returns
// at once. Call it first in main, or in TestMain to use the binary of go test -c.
func Serve(w workload.Workload) {
	if len(os.Args) != 3 || os.Args[1] != launch.ProgramCommand {
		return
	}
	var c launch.ProgramNode
	var err error
	switch role := os.Args[2]; {
	case role == own.ProgramClient:
		out := os.Stdout
		os.Stdout = os.Stderr // a workload that prints would corrupt the protocol
		err = own.ServeWorkload(context.Background(), os.Stdin, out, &w)
	case json.Unmarshal([]byte(role), &c) != nil:
		return
	case w.Configure == nil:
		err = errors.New("this program cannot run a node, because its workload has no Configure function")
	default:
		err = serve(c, w.Configure)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Main is Serve for a workload of only commands, and does not return. command appends one to dst, and should take its
// choices from r. The state machine runs at version 0. To set StateMachineVersion or other fields of engine.Config, to
// read, or to check results, use Serve.
func Main(newStateMachine func(wire.GroupID) engine.StateMachine, command func(dst []byte, r *rand.Rand) []byte) {
	var mu sync.Mutex // command may reuse a buffer of its own
	Serve(workload.Workload{
		Configure: func(c *engine.Config) { c.NewStateMachine = newStateMachine },
		Next: func(c *workload.Client, op *workload.Op) {
			mu.Lock()
			defer mu.Unlock()
			op.Request = append(op.Request, command(op.Request, c.Rand)...)
		},
	})
	fmt.Fprintf(os.Stderr, "This program is a node of a benchmark. Use it like this: paxbench run --node-binary %s\n",
		os.Args[0])
	os.Exit(2)
}

// serve runs the node until it fails, receives SIGTERM, or loses its parent.
func serve(c launch.ProgramNode, configure func(*engine.Config)) error {
	stop := make(chan os.Signal, 3)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	if c.Disk != nil {
		c.Disk = faultdisk.New()
	}
	go func() {
		if c.Disk != nil {
			_ = c.Disk.Serve(os.Stdin, os.Stdout) // the parent reports a fault that it could not inject
		}
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop <- nil
	}()
	node, err := nodeconfig.Open(c.NodeConfig, slog.Default(), func(config *engine.Config) {
		given := *config
		configure(config)
		settings := nodeconfig.Effective(c.Settings, &given, config)
		hidden.In(config).Benchmark = true
		hidden.In(config).NewObserver = func() adminapi.Observer { return &observer{settings: &settings, counts: kv.NewNull()} }
	})
	if err != nil {
		return err
	}
	go func() { _ = node.Wait(); stop <- nil }() // Close returns the error
	ready := admin.Ready{Ready: true, Node: uint32(c.Node), Addr: node.Addr().String(), PID: os.Getpid()}
	if c.Pprof {
		ready.Pprof, err = own.ServeProfiles()
	}
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(ready)
	}
	if err == nil {
		<-stop
	}
	return errors.Join(err, node.Close())
}
