package main

import (
	"bufio"
	"context"
	"fmt"
	"hash/fnv"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

const (
	snapshotBytes = 64 << 10

	// settleTime is enough for what a cluster does in the background, such as raising its level or writing a snapshot.
	settleTime = 3 * time.Second
)

// served is a cluster of the release's serve processes.
type served struct {
	facts
	dir       string
	addrs     map[wire.NodeID]string
	processes map[wire.NodeID]*exec.Cmd // the running nodes
	clients   []*client.Client          // one for each group
	used      bool                      // useEverything has been called
}

func newServed(dir string) *served {
	c := &served{dir: dir, addrs: freeAddrs(4), processes: map[wire.NodeID]*exec.Cmd{}}
	c.Flags = map[string]string{
		"segment-bytes": "128KiB", "snapshot-bytes": strconv.Itoa(snapshotBytes), "retain-bytes": "1KiB",
	}
	return c
}

// lastPort starts below the ports that the system gives to outgoing connections.
var lastPort atomic.Int32

// freeAddrs returns an unused loopback address for each of the nodes 1 to n.
func freeAddrs(n int) map[wire.NodeID]string {
	lastPort.CompareAndSwap(0, int32(10000+os.Getpid()%100*100))
	addrs := map[wire.NodeID]string{}
	for len(addrs) < n {
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", lastPort.Add(1))); err == nil {
			addrs[wire.NodeID(len(addrs)+1)] = l.Addr().String()
			must(l.Close())
		}
	}
	return addrs
}

// setIfSupported gives the nodes a flag, and reports whether the release has it.
func (c *served) setIfSupported(flag, value string) bool {
	ok := supports("serve", "--"+flag+" ")
	if ok {
		c.Flags[flag] = value
	}
	return ok
}

func (c *served) dirOf(id wire.NodeID) string { return filepath.Join(c.dir, fmt.Sprint(id)) }

func (c *served) bootstrap(nodes int) {
	c.Initial = nodes
	for id := wire.NodeID(1); int(id) <= nodes; id++ {
		c.Nodes = append(c.Nodes, id)
		c.start(id, "--bootstrap")
	}
	c.Voters = slices.Clone(c.Nodes)
	groups, _ := strconv.Atoi(c.Flags["groups"])
	for g := range max(groups, 1) {
		c.clients = append(c.clients, c.dial(wire.GroupID(g+1)))
	}
	time.Sleep(settleTime)
}

// join starts a new node, and adds it with the given flags of the members command.
func (c *served) join(id wire.NodeID, flags ...string) {
	c.Nodes = append(c.Nodes, id)
	c.start(id, "--join", "--bootstrap")
	c.command(append([]string{"members", "add", fmt.Sprint(id, "=", c.addrs[id])}, flags...)...)
}

func (c *served) start(id wire.NodeID, flags ...string) {
	var peers []string
	for peer := wire.NodeID(1); peer <= max(id, wire.NodeID(c.Initial)); peer++ {
		peers = append(peers, fmt.Sprint(peer, "=", c.addrs[peer]))
	}
	args := append([]string{"serve", "--node", fmt.Sprint(id), "--cluster-id", fmt.Sprint(clusterID), "--with-parent",
		"--peers", strings.Join(peers, ","), "--data-dir", c.dirOf(id)}, flags...)
	for name, value := range c.Flags {
		args = append(args, "--"+name, value)
	}
	p := exec.Command(binary, args...)
	var log strings.Builder
	p.Stderr = &log
	_, err := p.StdinPipe() // the node ends with this program
	must(err)
	out, err := p.StdoutPipe()
	must(err)
	must(p.Start())
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		panic(fmt.Sprintf("%v: %v\n%s", p, p.Wait(), &log))
	}
	c.processes[id] = p
}

func (c *served) stop(id wire.NodeID) {
	p := c.processes[id]
	delete(c.processes, id)
	must(p.Process.Signal(syscall.SIGTERM))
	if err := p.Wait(); err != nil {
		panic(fmt.Sprintf("%v: %v\n%s", p, err, p.Stderr))
	}
}

// stopAll completes the sample.
func (c *served) stopAll() {
	c.report()
	for id := range c.processes {
		c.stop(id)
	}
	finish(c.dir, c.facts)
}

// report asks the release for its state.
func (c *served) report() {
	time.Sleep(settleTime) // the ticks go on for a moment after the last key has expired
	var err error
	c.State.Rows, err = readRows(len(c.clients), c.query)
	must(err)
	c.State.Hashes = nil
	if c.State.Expiring == 0 {
		c.State.Hashes, err = readHashes(len(c.clients), c.query)
		must(err)
	}
}

func (c *served) targets() (addrs []string) {
	for id := range c.processes {
		addrs = append(addrs, c.addrs[id])
	}
	return addrs
}

func (c *served) dial(g wire.GroupID) *client.Client {
	config := client.Config{Cluster: clusterID, Group: g, Addrs: c.targets(), Timeout: 2 * time.Minute}
	session, err := client.Dial(context.Background(), config)
	must(err)
	return session
}

// groupOf is kv.GroupOf, which v0.1.0 lacks.
func (c *served) groupOf(key []byte) wire.GroupID {
	h := fnv.New64a()
	h.Write(key)
	return wire.GroupID(1 + h.Sum64()%uint64(len(c.clients)))
}

func (c *served) do(g wire.GroupID, cmd []byte) []byte {
	result, err := c.clients[g-1].Do(context.Background(), cmd)
	if err != nil {
		panic(fmt.Sprintf("%s: %v", c.dir, err))
	}
	return result
}

func (c *served) query(g wire.GroupID, req []byte) ([]byte, error) {
	return c.clients[g-1].Query(context.Background(), req, wire.QueryLinearizable)
}

// command runs one of the release's commands against the cluster, until it succeeds.
func (c *served) command(args ...string) {
	retry(func() error { return c.tryCommand(args...) })
}

func (c *served) tryCommand(args ...string) error {
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}
	args = slices.Concat(args[:end],
		[]string{"--cluster-id", fmt.Sprint(clusterID), "--targets", strings.Join(c.targets(), ",")}, args[end:])
	if out, err := exec.Command(binary, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %v: %w\n%s", c.dir, args, err, out)
	}
	return nil
}
