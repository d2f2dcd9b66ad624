// Package node is plumbing for the benchmark: it implements a child process that runs one or all replicas of an engine.
// The peers command uses it, and so do the separate programs for engines that cannot be linked into the same binary.
//
// A node reads its configuration from the environment and serves net/rpc calls on its standard input and output. It
// exits when its input is closed, so no child outlives its parent. Anything that libraries print to standard output is
// redirected to standard error.
package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"runtime"
	"runtime/pprof"
	"strconv"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/internal/units"
	"golang.org/x/sys/unix"
)

// Variable is the environment variable that holds a node's Config as JSON. If it is set, the process runs as a node.
const Variable = "PAXBENCH_PEERS_NODE"

// Config is a node's configuration.
type Config struct {
	Engine string   `json:"engine"`
	IDs    []int    `json:"ids"`
	Addrs  []string `json:"addrs"`
	Dir    string   `json:"dir"`
	Fsync  bool     `json:"fsync"`
	Fast   bool     `json:"fast,omitempty"` // use short election timeouts; see peer.Config
	Groups int      `json:"groups,omitempty"`

	Profile string `json:"profile,omitempty"` // file for a CPU profile of the entire process run
}

// ReplicaState is the role and applied state of one of a node's replicas.
type ReplicaState struct {
	Leads bool
	peer.State
	Probed peer.Probed // the prober's results; see Node.Probe
}

// Node is the RPC service of a node process. net/rpc requires an argument, so methods that need none take an int and
// ignore it.
type Node struct {
	config   Config
	replicas []peer.Replica // in the order of config.IDs
	prober   *peer.Prober
}

// Main runs a node process and returns its exit code. text is the value of Variable, and find looks up an engine by
// name.
func Main(text string, find func(name string) (peer.Engine, error)) int {
	n := &Node{}
	if err := n.main(text, find); err != nil {
		fmt.Fprintf(os.Stderr, "node: %v\n", err)
		return 1
	}
	return 0
}

func (n *Node) main(text string, find func(string) (peer.Engine, error)) error {
	out, err := unix.FcntlInt(uintptr(unix.Stdout), unix.F_DUPFD_CLOEXEC, 0)
	if err = errors.Join(err, unix.Dup3(unix.Stderr, unix.Stdout, 0),
		json.Unmarshal([]byte(text), &n.config)); err != nil {
		return err
	}
	if err := n.open(find); err != nil {
		return err
	}
	if n.config.Profile != "" {
		f, err := os.Create(n.config.Profile)
		if err == nil {
			err = pprof.StartCPUProfile(f)
		}
		if err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	if err := rpc.Register(n); err != nil {
		return err
	}
	rpc.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.NewFile(uintptr(out), "answers")})
	for _, r := range n.replicas {
		err = errors.Join(err, r.Close())
	}
	return err
}

func (n *Node) open(find func(string) (peer.Engine, error)) error {
	e, err := find(n.config.Engine)
	if err != nil {
		return err
	}
	for _, id := range n.config.IDs {
		dir := fmt.Sprintf("%s/%d", n.config.Dir, id)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		r, err := e.Open(peer.Config{ID: id, Addrs: n.config.Addrs, Dir: dir, Fsync: n.config.Fsync,
			Fast: n.config.Fast, Groups: n.config.Groups})
		if err != nil {
			return err
		}
		n.replicas = append(n.replicas, r)
	}
	return nil
}

// State returns the state of each replica.
func (n *Node) State(_ int, out *[]ReplicaState) error {
	for _, r := range n.replicas {
		s, err := r.State()
		if err != nil {
			return err
		}
		state := ReplicaState{Leads: r.Leads(), State: s}
		if n.prober != nil {
			state.Probed = n.prober.Read()
		}
		*out = append(*out, state)
	}
	return nil
}

// Counters returns the resource usage of the process.
func (n *Node) Counters(_ int, out *Counters) error {
	*out = ReadCounters()
	return nil
}

// Order is a request to run a load. Base is the number of its first operation.
type Order struct {
	peer.Load
	Base uint64
}

// Load runs a load at the leader, which must be in this process.
func (n *Node) Load(o Order, out *peer.Result) (err error) {
	for _, r := range n.replicas {
		if r.Leads() {
			// Collect garbage first, so that no load pays for the garbage of the previous one.
			runtime.GC()
			*out, err = peer.Run(r, o.Load, o.Base)
			return err
		}
	}
	return errors.New("no leader in this process")
}

// Window sets a fixed window size. A size of 0 selects the adaptive window.
func (n *Node) Window(size int, _ *int) error {
	for _, r := range n.replicas {
		w, ok := r.(interface{ SetWindow(int) })
		if !ok {
			return fmt.Errorf("%s has no window to set", n.config.Engine)
		}
		w.SetWindow(size)
	}
	return nil
}

// Probe starts a peer.Prober at the order's rate. State reports its results.
func (n *Node) Probe(o Order, _ *int) error {
	n.prober = peer.Probe(n.replicas[0], o.Rate, o.Base)
	return nil
}

// IDList formats ids as a comma-separated list.
func IDList(ids []int) string {
	return units.List(ids, ",", strconv.Itoa)
}
