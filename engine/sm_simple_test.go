package engine_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// This example builds a word-counting state machine from plain functions. Save and Load enable snapshots.
func ExampleSimple() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	seen := map[string]int{}
	node, err := engine.Open(engine.Config{
		Node: 1, Cluster: 44, Members: map[wire.NodeID]string{1: "one:7001"}, Dir: dir, Bootstrap: true,
		Transport: transport.NewLoopback(1).Node(1), Logger: slog.New(slog.DiscardHandler),
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			return engine.Simple{
				Do: func(cmd []byte) []byte {
					seen[string(cmd)]++
					return strconv.AppendInt(nil, int64(seen[string(cmd)]), 10)
				},
				Save: func(w io.Writer) error { return json.NewEncoder(w).Encode(seen) },
				Load: func(r io.Reader) error { clear(seen); return json.NewDecoder(r).Decode(&seen) },
			}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	nodes := map[wire.NodeID]*engine.Node{1: node, 2: node, 3: node}
	for _, word := range []string{"tea", "milk", "tea"} {
		count, err := onLeader(ctx, nodes, func(g *engine.Group) ([]byte, error) { return g.Propose(ctx, []byte(word)) })
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", word, count)
	}
	// Output:
	// tea: 1
	// milk: 1
	// tea: 2
}

// blocks returns a batch with one block for each list of commands.
func blocks(lists ...[]string) wire.Batch {
	var p []byte
	total := 0
	for i, list := range lists {
		var commands []byte
		for _, cmd := range list {
			commands = wire.AppendCommand(commands, []byte(cmd))
		}
		p = wire.AppendBlockHeader(p, 1, wire.Seq(1+i*100), 0, len(list), len(commands))
		p = append(p, commands...)
		total += len(list)
	}
	return wire.Run(p, len(lists), total)
}

// TestSimpleOrder checks that commands and results keep their order across blocks, so that each caller gets its own
// result.
func TestSimpleOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testSimpleOrder)
}

func testSimpleOrder(t *testing.T) {
	batch := blocks([]string{"a", ""}, []string{"b"}, []string{"c", "d"})
	var done []string
	m := engine.Simple{Do: func(cmd []byte) []byte {
		done = append(done, string(cmd))
		return []byte(strings.ToUpper(string(cmd)))
	}}
	var out engine.Replies
	out.Reset(batch)
	m.Apply(1, batch, &out)
	if want := []string{"a", "", "b", "c", "d"}; !slices.Equal(done, want) {
		t.Errorf("done %q, want %q", done, want)
	}
	for i, want := range []string{"\x01A\x00", "\x01B", "\x01C\x01D"} {
		if got, _ := out.Block(i); string(got) != want {
			t.Errorf("results of block %d: %q, want %q", i, got, want)
		}
	}
	for cmd := range batch.All() {
		if string(cmd) != "a" {
			t.Errorf("the loop went on to %q after its break", cmd)
		}
		break
	}
}

// TestSimpleAllocs checks that Simple.Apply does not allocate.
func TestSimpleAllocs(t *testing.T) {
	batch := blocks(slices.Repeat([]string{"0123456789abcdef"}, 100), slices.Repeat([]string{"x"}, 100))
	var out engine.Replies
	result := []byte("result")
	var m engine.StateMachine = engine.Simple{Do: func([]byte) []byte { return result }}
	if n := testing.AllocsPerRun(100, func() {
		out.Reset(batch)
		m.Apply(1, batch, &out)
	}); n != 0 {
		t.Errorf("%v allocations for 200 commands", n)
	}
}

// TestSimpleRestart checks that a Simple's state survives a restart, both with snapshots and by replaying the entire
// log.
func TestSimpleRestart(t *testing.T) {
	t.Parallel()
	for _, snapshots := range []bool{true, false} {
		t.Run(fmt.Sprintf("snapshots=%v", snapshots), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			dir, loaded := t.TempDir(), 0
			open := func(bootstrap bool) map[wire.NodeID]*engine.Node {
				var lines []string
				m := engine.Simple{
					Do: func(cmd []byte) []byte {
						lines = append(lines, string(cmd))
						return strconv.AppendInt(nil, int64(len(lines)), 10)
					},
					Read: func(req []byte) ([]byte, error) { return fmt.Append(nil, string(req), lines[0][:5], len(lines)), nil },
				}
				if snapshots {
					m.Save = func(w io.Writer) error { return json.NewEncoder(w).Encode(lines) }
					m.Load = func(r io.Reader) error { loaded++; return json.NewDecoder(r).Decode(&lines) }
				}
				n, err := engine.Open(engine.Config{
					Node: 1, Cluster: 45, Members: map[wire.NodeID]string{1: "one:7001"}, Dir: dir, Bootstrap: bootstrap,
					Transport: transport.NewLoopback(1).Node(1), Logger: slog.New(slog.DiscardHandler),
					SnapshotBytes: 16 << 10, RetainBytes: 16 << 10, SegmentBytes: 1 << 20,
					NewStateMachine: func(wire.GroupID) engine.StateMachine { return m },
				})
				if err != nil {
					t.Fatal(err)
				}
				return map[wire.NodeID]*engine.Node{1: n, 2: n, 3: n}
			}
			nodes := open(true)
			const count = 100
			for i := range count {
				cmd := fmt.Appendf(nil, "%04d %s", i, bytes.Repeat([]byte("x"), 1<<10))
				p, err := onLeader(ctx, nodes, func(g *engine.Group) ([]byte, error) { return g.Propose(ctx, cmd) })
				if err != nil || string(p) != strconv.Itoa(i+1) {
					t.Fatalf("command %d: %q %v", i, p, err)
				}
			}
			for snapshots && nodes[1].Group(1).Status().Snapshot == 0 {
				if ctx.Err() != nil {
					t.Fatal("no snapshot is written")
				}
				time.Sleep(time.Millisecond)
			}
			if err := nodes[1].Close(); err != nil {
				t.Fatal(err)
			}
			nodes = open(false)
			defer nodes[1].Close()
			p, err := onLeader(ctx, nodes, func(g *engine.Group) ([]byte, error) { return g.Query(ctx, []byte("lines ")) })
			if want := fmt.Sprint("lines ", "0000 ", count); err != nil || string(p) != want {
				t.Errorf("after a restart %q %v, want %q", p, err, want)
			}
			if (loaded > 0) != snapshots {
				t.Errorf("%d snapshots were loaded", loaded)
			}
		})
	}
}

// TestSimpleWithout checks that a missing Read, Save or Load function causes a descriptive error, not a panic.
func TestSimpleWithout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testSimpleWithout)
}

func testSimpleWithout(t *testing.T) {
	m := engine.Simple{Do: func([]byte) []byte { return nil }}
	if _, err := m.Query(nil, nil); !errors.Is(err, engine.ErrNoRead) {
		t.Errorf("Query without Read: %v", err)
	}
	if _, err := m.Snapshot(); err == nil || !strings.Contains(err.Error(), "Simple.Save") {
		t.Errorf("Snapshot without Save: %v", err)
	}
	if err := m.Restore(strings.NewReader("")); err == nil || !strings.Contains(err.Error(), "Simple.Load") {
		t.Errorf("Restore without Load: %v", err)
	}
}
