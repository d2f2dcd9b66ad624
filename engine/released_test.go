package engine_test

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// These tests check the data directories written by released builds, in testdata/released. The script
// testdata/released/make generates that data by compiling this file in a released commit's tree, so the file may use
// only the public API.
var releasedWrite = flag.String("released.write", "",
	"make the data of TestReleased with this build, and write it into this file")

// releasedClusters lists the scenarios. Each produces log records or snapshots that the others don't.
var releasedClusters = []releasedCluster{
	{name: "multi"},
	{name: "members", fill: func(c *releasedRun) {
		c.open(4, true)
		c.change(paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}})
		c.write(10)
		c.change(paxos.Change{Remove: 2})
		c.close(2)
		delete(c.nodes, 2)
	}},
	{name: "healed", fill: func(c *releasedRun) {
		c.close(2)
		c.write(10)
		c.rejoin = 2
		n := c.open(2, false)
		c.rejoin = 0
		c.until("node 2 has recovered", func() bool { return n.Group(1).Status().Suspect == "" })
	}},
	{name: "suspect", fill: func(c *releasedRun) {
		c.close(2)
		c.close(3) // node 2 cannot complete recovery without node 3
		c.rejoin = 2
		c.open(2, false)
		c.rejoin = 0
		c.close(2)
	}},
	{name: "basic", config: func(c *engine.Config) { c.Mode = paxos.ModeBasic }},
	{name: "fast", config: func(c *engine.Config) { c.Mode = paxos.ModeFast }},
	{name: "auxiliary", config: func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} }, fill: func(c *releasedRun) {
		c.close(2)
		c.write(10) // these writes need the auxiliary node's votes
	}},
	{name: "compressed", config: func(c *engine.Config) {
		c.Compress, c.Groups, c.Lease, c.Fsync = true, 2, 200*time.Millisecond, wal.Policy{Mode: wal.Never}
	}},
	{name: "alone", alone: true},
	{name: "closed", tcp: true, fill: func(c *releasedRun) {
		// waits for the cluster UUID to be confirmed, which needs a build after commit 994317a
		for id := range c.nodes {
			c.until(fmt.Sprintf("node %d knows that the cluster is closed", id), func() bool {
				p, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprint(id), "standing"))
				return err == nil && regexp.MustCompile(`(?m)^founding [0-9a-f]+ closed$`).Match(p)
			})
		}
		c.write(60)
	}},
}

type releasedCluster struct {
	name   string
	alone  bool // one initial member instead of three
	tcp    bool // use TCP, and with it the identity handshake
	config func(*engine.Config)
	fill   func(*releasedRun) // extra steps to run after the initial writes
}

func (c *releasedCluster) initialMembers() wire.NodeID {
	if c.alone {
		return 1
	}
	return 3
}

// releasedFacts records what a cluster's clients knew when it was stopped. It is stored in facts.json next to the data
// directories.
type releasedFacts struct {
	Session wire.SessionID
	Blocks  []wire.Slot   // the slot of each acknowledged write, in sequence order
	Nodes   []wire.NodeID // the nodes that have a data directory
	Members []wire.NodeID
}

// releasedRun is a running instance of a releasedCluster.
type releasedRun struct {
	t      *testing.T
	of     releasedCluster
	dir    string
	net    *transport.Loopback
	nodes  map[wire.NodeID]*engine.Node // a nil entry is a stopped node
	rejoin wire.NodeID
	facts  releasedFacts

	listeners map[wire.NodeID]net.Listener // used only with tcp
}

func newReleasedRun(t *testing.T, of releasedCluster, dir string) *releasedRun {
	c := &releasedRun{t: t, of: of, dir: dir, net: transport.NewLoopback(1), nodes: map[wire.NodeID]*engine.Node{}}
	if of.tcp {
		c.listeners = map[wire.NodeID]net.Listener{}
		for id := range of.initialMembers() {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			c.listeners[id+1] = ln
		}
	}
	t.Cleanup(func() {
		for _, id := range slices.Collect(maps.Keys(c.nodes)) {
			c.close(id)
		}
	})
	return c
}

func (c *releasedRun) open(id wire.NodeID, bootstrap bool) *engine.Node {
	c.t.Helper()
	cfg := engine.Config{
		Node: id, Cluster: 7, Members: map[wire.NodeID]string{}, Dir: filepath.Join(c.dir, fmt.Sprint(id)),
		Bootstrap:       bootstrap,
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }, Transport: c.net.Node(id),
		SegmentBytes: 16 << 10, SnapshotBytes: 8 << 10, RetainBytes: 4 << 10, Logger: slog.New(slog.DiscardHandler),
		Rejoin: id == c.rejoin,
	}
	for n := range c.of.initialMembers() {
		cfg.Members[n+1] = fmt.Sprintf("node-%d", n+1)
	}
	if id > 3 {
		cfg.Join, cfg.Members[id] = true, fmt.Sprintf("node-%d", id)
	}
	if c.of.tcp {
		cfg.Transport, cfg.Listener = nil, c.listeners[id]
		for n, ln := range c.listeners {
			cfg.Members[n] = ln.Addr().String()
		}
	}
	if c.of.config != nil {
		c.of.config(&cfg)
	}
	n, err := engine.Open(cfg)
	if err != nil {
		c.t.Fatalf("node %d: %v", id, err)
	}
	c.nodes[id] = n
	return n
}

func (c *releasedRun) close(id wire.NodeID) {
	c.t.Helper()
	if n := c.nodes[id]; n != nil {
		if err := n.Close(); err != nil {
			c.t.Errorf("close node %d: %v", id, err)
		}
	}
	c.nodes[id] = nil
}

func (c *releasedRun) until(what string, ok func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("never happened: %s", what)
		}
	}
}

// do calls try on each running node, repeatedly, until it returns true.
func (c *releasedRun) do(what string, try func(g *engine.Group) bool) {
	c.t.Helper()
	c.until(what, func() bool {
		for _, n := range c.nodes {
			if n != nil && try(n.Group(1)) {
				return true
			}
		}
		return false
	})
}

// block proposes a block in the session and returns the reply, which is the cached one if the block is a retry.
func (c *releasedRun) block(first wire.Seq, commands ...[]byte) (r wire.Reply) {
	c.t.Helper()
	var body []byte
	for _, cmd := range commands {
		body = wire.AppendCommand(body, cmd)
	}
	// The header acknowledges only the replies before the last 16, so that the session keeps those 16 for retries.
	block := append(wire.AppendBlockHeader(nil, c.facts.Session, first, max(first, 17)-16, len(commands), len(body)),
		body...)
	c.do("a block is answered", func(g *engine.Group) bool {
		done := make(chan wire.Reply, 1)
		if err := g.ProposeBlock(wire.GetCopy(block), engine.CompletionFunc(func(r *engine.Result) {
			reply := r.Reply
			reply.Results = slices.Clone(reply.Results)
			done <- reply
		})); err != nil {
			return false
		}
		r = <-done
		return r.Status == wire.StatusOK
	})
	return r
}

// write puts keys 1, 2, 3 and so on, each once.
func (c *releasedRun) write(count int) {
	c.t.Helper()
	if c.facts.Session == 0 {
		c.facts.Session = c.block(4711).Session
	}
	for range count {
		n := len(c.facts.Blocks) + 1
		r := c.block(wire.Seq(n), kv.AppendPut(nil, fmt.Appendf(nil, "key-%d", n), releasedValue(n)))
		c.facts.Blocks = append(c.facts.Blocks, r.Slot)
	}
}

func releasedValue(n int) []byte { return []byte(strings.Repeat(fmt.Sprintf("value %d ", n), 30)) }

func (c *releasedRun) change(ch paxos.Change) {
	c.t.Helper()
	maybe := false
	c.do("the members change", func(g *engine.Group) bool {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		err := g.ChangeMembers(ctx, ch)
		maybe = maybe || errors.Is(err, engine.ErrUnknown)
		return err == nil || maybe && errors.Is(err, engine.ErrMembers)
	})
}

// make bootstraps and runs the scenario, leaving its data directories and facts.json behind.
func (c *releasedRun) make() {
	for id := range c.of.initialMembers() {
		c.open(id+1, true)
	}
	c.write(60)
	if c.of.fill != nil {
		c.of.fill(c)
	}
	for id, n := range c.nodes {
		c.facts.Nodes = append(c.facts.Nodes, id)
		if n != nil {
			m := n.Group(1).Members()
			c.facts.Members = slices.Sorted(maps.Keys(m[len(m)-1].Members))
		}
	}
	for id := range c.nodes {
		c.close(id)
		// spare segments hold no data
		spares, _ := filepath.Glob(filepath.Join(c.dir, fmt.Sprint(id), "wal", "spare-*"))
		for _, name := range spares {
			os.Remove(name)
		}
	}
	slices.Sort(c.facts.Nodes)
	p, err := json.Marshal(c.facts)
	if err == nil {
		err = os.WriteFile(filepath.Join(c.dir, "facts.json"), p, 0o644)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// check starts the cluster from its stored directories and verifies every acknowledged write.
func (c *releasedRun) check() {
	p, err := os.ReadFile(filepath.Join(c.dir, "facts.json"))
	if err == nil {
		err = json.Unmarshal(p, &c.facts)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	for _, id := range c.facts.Nodes {
		if _, err := wal.Inspect(filepath.Join(c.dir, fmt.Sprint(id), "wal"), nil); err != nil {
			c.t.Error(err)
		}
		c.open(id, false)
	}
	last := len(c.facts.Blocks)
	for n := last - 5; n <= last; n++ { // retries must get the cached reply and not be executed again
		r := c.block(wire.Seq(n), kv.AppendPut(nil, fmt.Appendf(nil, "key-%d", n), releasedValue(n)))
		if r.Slot != c.facts.Blocks[n-1] {
			c.t.Errorf("write %d was done in slot %d, and now again in slot %d", n, c.facts.Blocks[n-1], r.Slot)
		}
	}
	c.write(20)
	for n := 1; n <= last+20; n++ {
		var a kv.GetAnswer
		c.do("a key is read", func(g *engine.Group) bool {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			p, err := g.Query(ctx, kv.AppendQueryGet(nil, fmt.Appendf(nil, "key-%d", n)))
			if err == nil {
				a, err = kv.DecodeGetAnswer(p)
			}
			return err == nil
		})
		if string(a.Value) != string(releasedValue(n)) || a.Version != 1 {
			c.t.Fatalf("key-%d: %q, version %d", n, a.Value, a.Version)
		}
	}
	for id, n := range c.nodes {
		c.until(fmt.Sprintf("node %d votes", id), func() bool { return n.Group(1).Status().Suspect == "" })
		c.until(fmt.Sprintf("node %d knows the members %v", id, c.facts.Members), func() bool {
			m := n.Group(1).Members()
			return slices.Equal(slices.Sorted(maps.Keys(m[len(m)-1].Members)), c.facts.Members)
		})
	}
}

// TestReleased checks that this build can start from the data directories of released builds without losing writes,
// sessions or members.
func TestReleased(t *testing.T) {
	if *releasedWrite != "" {
		dir := t.TempDir()
		for _, of := range releasedClusters {
			t.Run(of.name, func(t *testing.T) { newReleasedRun(t, of, filepath.Join(dir, of.name)).make() })
		}
		if err := pack(*releasedWrite, dir); err != nil {
			t.Fatal(err)
		}
		return
	}
	archives, err := filepath.Glob("testdata/released/*.tar.zst")
	if err != nil || len(archives) == 0 {
		t.Fatal("no data of released builds", err)
	}
	for _, archive := range archives {
		dir := t.TempDir()
		if err := unpack(archive, dir); err != nil {
			t.Fatal(err)
		}
		for _, of := range releasedClusters {
			if _, err := os.Stat(filepath.Join(dir, of.name)); errors.Is(err, fs.ErrNotExist) {
				continue // that release predates this scenario
			}
			t.Run(filepath.Base(archive)+"/"+of.name, func(t *testing.T) {
				t.Parallel()
				newReleasedRun(t, of, filepath.Join(dir, of.name)).check()
			})
		}
	}
}

// TestReleasedNextWireVersion reruns TestReleased with wire.Version incremented. Changing the network protocol's
// version must not make released logs unreadable.
func TestReleasedNextWireVersion(t *testing.T) {
	testlong.Only(t)
	if *releasedWrite != "" {
		t.Skip("the data is being made")
	}
	frame, err := filepath.Abs("../wire/frame.go")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(frame)
	if err != nil {
		t.Fatal(err)
	}
	next := strings.Replace(string(source), "\nconst Version = ", "\nconst Version = 1 + ", 1)
	if next == string(source) {
		t.Fatal("no Version in " + frame)
	}
	other, overlay := filepath.Join(t.TempDir(), "frame.go"), filepath.Join(t.TempDir(), "overlay.json")
	text, err := json.Marshal(map[string]map[string]string{"Replace": {frame: other}})
	if err := errors.Join(err, os.WriteFile(other, []byte(next), 0o644),
		os.WriteFile(overlay, text, 0o644)); err != nil {
		t.Fatal(err)
	}
	// Compilation dominates this test's time, so turn off optimization and vet.
	args := []string{"test", "-count", "1", "-vet=off", "-gcflags=-N -l -dwarf=false", "-overlay", overlay, "-run",
		"^TestReleased$", "."}
	if plant.Enabled {
		args = append(args, "-tags", "planted", "-args", "-plant", fmt.Sprint(int(plant.Chosen())))
	}
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func pack(name, dir string) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		return err
	}
	w := tar.NewWriter(z)
	return errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), z.Close())
}

func unpack(name, dir string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := zstd.NewReader(f)
	if err != nil {
		return err
	}
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(path, 0o755)
		} else if err = os.MkdirAll(filepath.Dir(path), 0o755); err == nil {
			var p []byte
			if p, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, p, 0o644)
			}
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
}
