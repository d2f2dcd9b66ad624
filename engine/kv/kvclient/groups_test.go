package kvclient

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/wire"
)

// Another number of groups would look for most keys in the wrong group. Open must refuse it at every attempt, also on a
// restored directory that has never run, and the old number must still find every key.
func TestStoreKeepsItsNumberOfGroups(t *testing.T) {
	const groups, keys = 2, 10
	for name, create := range map[string]func(wire.GroupID) engine.StateMachine{
		"memory": func(wire.GroupID) engine.StateMachine { return kv.New().Concurrent() },
		"disk":   func(wire.GroupID) engine.StateMachine { return diskkv.New() },
	} {
		t.Run(name, func(t *testing.T) {
			config := func(dir string, groups int) engine.Config {
				return engine.Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: dir,
					Unattended: true, Bootstrap: true, Groups: groups, SegmentBytes: 1 << 20, NewStateMachine: create,
					Logger: slog.New(slog.DiscardHandler)}
			}
			dir, restored := t.TempDir(), t.TempDir()
			node := must(engine.Open(config(dir, groups)))
			for i := range keys {
				must(Local(node).Put(t.Context(), fmt.Sprint(i), []byte("kept")))
			}
			var backup bytes.Buffer
			must(node.Backup(t.Context(), &backup))
			node.Close()
			into := engine.RefoundConfig{Dir: restored, Verify: config(restored, groups+1).Verify}
			if _, err := engine.Restore(into, bytes.NewReader(backup.Bytes())); err == nil {
				t.Fatal("Verify accepts more groups")
			}
			into.Verify = nil
			must(engine.Restore(into, &backup))

			for _, dir := range []string{dir, restored} {
				for _, wrong := range []int{groups + 2, groups + 2, groups - 1} {
					if _, err := engine.Open(config(dir, wrong)); !errors.As(err, new(*engine.GroupsError)) {
						t.Fatalf("with %d groups, Open returns %v", wrong, err)
					}
				}
				node := must(engine.Open(config(dir, groups)))
				for i := range keys {
					must(Local(node).Get(t.Context(), fmt.Sprint(i)))
				}
				node.Close()
			}
		})
	}
}
