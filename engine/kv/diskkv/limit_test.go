package diskkv

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// limitFiles lowers the limit of the whole process, so the test must not be parallel.
func limitFiles(t *testing.T, n uint64) {
	var l syscall.Rlimit
	must(0, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l))
	must(0, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: l.Max}))
	t.Cleanup(machine.RaiseFileLimit)
}

// Stores that have more tables than the process may have open must keep working, and leave descriptors to the node.
func TestMoreTablesThanDescriptors(t *testing.T) {
	const limit = 48
	limitFiles(t, limit)
	for range 10 {
		disk, memory := New(), kv.New()
		must(disk.Open(t.TempDir()))
		defer disk.Close()
		for s := wire.Slot(1); s <= 3; s++ {
			apply(memory, s, commands(s)...)
			apply(disk, s, commands(s)...)
			must(0, commit(disk, s))
		}
		must(0, errors.Join(compare(disk, memory), scrub(disk)))
		if next := machine.NextFile(); next > limit-4 {
			t.Fatalf("%d of %d descriptors are in use", next, limit)
		}
	}
}

// Once a node turns clients away, its stores must still be able to open all the tables that they may hold.
func TestClientsLeaveDescriptors(t *testing.T) {
	untilRefusal, refused := context.WithCancel(t.Context())
	defer refused()
	log := slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == "reason" && a.Value.String() == transport.RejectFiles.String() {
			refused()
		}
		return a
	}}))
	c := testcluster.New(t, 1, true, func(n testcluster.NodeConfig) (*engine.Node, error) {
		return engine.Open(engine.Config{Node: n.Node, Cluster: 7, Members: n.Members, Dir: n.Dir, Bootstrap: n.Bootstrap,
			Listener: n.Listener, Logger: log, NewStateMachine: func(wire.GroupID) engine.StateMachine { return New() }})
	})
	limitFiles(t, 192)
	for n := 0; ; n++ {
		own, err := client.Dial(untilRefusal, client.Config{Cluster: 7, Addrs: []string{c.Members[1]}})
		if err != nil && untilRefusal.Err() != nil && n > 10 {
			break
		} else if err != nil {
			t.Fatalf("after %d clients: %v", n, err)
		}
		defer own.Close()
	}
	if free := machine.FileLimit() - machine.NextFile(); free < machine.TableFiles() {
		t.Errorf("%d descriptors are free for %d tables", free, machine.TableFiles())
	}
}
