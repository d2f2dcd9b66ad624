// Package system defines what the benchmark needs from a consensus system in order to measure it.
//
// An adapter implements System and passes it to bench.ServeSystems. The benchmark does the rest: it places the nodes on
// hosts, generates the load, injects faults and audits the data. See docs/benchmark/adapters.md.
package system

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// System is the adapter for one consensus system. Its methods are called concurrently, and in several processes, so
// they must derive everything from their arguments.
//
// Info, Find and Command run on the user's machine, which may be unable to reach the nodes. The other methods run on
// the hosts that generate load, where the server may not be installed. They must return soon after ctx ends.
type System interface {
	Info() Info

	// Find returns the files and directories that a node needs, which the benchmark copies to the node's host. If one
	// is missing, the error should give the command that installs it.
	Find() (files []string, err error)

	// Command returns the command that runs a node in the foreground.
	Command(c Cluster, n Node) (Command, error)

	// Prepare creates whatever c.Namespace needs, such as a bucket, and describes the cluster. It is retried until it
	// succeeds, so it also serves as the test of whether a new cluster is ready.
	Prepare(ctx context.Context, c Cluster) (Description, error)

	// Status returns the state of the node c.Nodes[index]. It is not called if c.Running is true.
	Status(ctx context.Context, c Cluster, index int) (Status, error)

	// Dial opens a client. If the client talks to one node at a time, it should try c.Nodes[first] first.
	Dial(ctx context.Context, c Cluster, first int) (Client, error)

	// Remove deletes c.Namespace with all its keys, and nothing else. It is called only if c.Running is true.
	Remove(ctx context.Context, c Cluster) error
}

// Identifier is a System that can tell which cluster a node belongs to. Before the benchmark writes to a running cluster,
// it calls Identify for each node, refuses nodes of different clusters, and leaves out those that do not answer.
type Identifier interface {
	// Identify connects to c.Nodes[index] alone, writes nothing, and names its cluster, or returns "" if it cannot tell.
	Identify(ctx context.Context, c Cluster, index int) (string, error)
}

// ErrRefused marks an error of Identify or Prepare that a retry cannot cure, such as a wrong password.
var ErrRefused = errors.New("refused")

// Refusef formats an error that matches ErrRefused. It should name the cause and the remedy.
func Refusef(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

type refusal struct{ error }

func (r refusal) Unwrap() []error { return []error{r.error, ErrRefused} }

// Client reads and writes the keys in one namespace. It must be safe for concurrent use and must reconnect on its own.
// Keys consist of letters and digits.
type Client interface {
	// Put sets a key's value, and must not take effect more than once. An error means that the outcome is unknown,
	// unless it matches ErrNotExecuted.
	Put(ctx context.Context, key string, value []byte) error

	// Get returns a key's value, or nil if it has none. It uses the strongest read that the system offers, or the
	// cheapest one if stale is true.
	Get(ctx context.Context, key string, stale bool) ([]byte, error)

	Close() error
}

// Scanner is a Client that reads ranges of keys, which --workload ycsb-e needs. See Info.Scans.
type Scanner interface {
	// Scan calls each for the first limit keys of the namespace that are not below from, in ascending order. stale is as
	// for Get.
	Scan(ctx context.Context, from string, limit int, stale bool, each func(key, value []byte)) error
}

// RangeScanner is a Scanner for a system in which a scan without an end costs more, as when it counts all later keys.
type RangeScanner interface {
	// ScanRange is like Scan, but may leave out the keys from end on. The load calls it in place of Scan.
	ScanRange(ctx context.Context, from, end string, limit int, stale bool, each func(key, value []byte)) error
}

// ErrNotExecuted marks the error of a write that has not taken effect and never will. A timeout is never such an error.
// The audit reports a violation if it reads the value of such a write.
var ErrNotExecuted = errors.New("not executed")

// NotExecuted wraps err so that it matches ErrNotExecuted.
func NotExecuted(err error) error { return fmt.Errorf("%w: %w", ErrNotExecuted, err) }

// Info holds the fixed properties of a system.
type Info struct {
	Name    string // the value for --system
	Ports   int    // the number of TCP ports that each node listens on
	Options []Option
	// Advertises is true if Command makes the nodes reach each other at Cluster.PeerAddr. A run with --link-bandwidth
	// or --link-rtt needs that.
	Advertises bool
	// Scans is true if the system's clients implement Scanner.
	Scans bool
}

// Option is a setting that users change with --system-option name=value. Results record the options, and a replay
// applies them, so an option must never name a program or pass arbitrary arguments to one.
//
// An option whose name ends in password, token or secret is never recorded or printed, and users can also give it as
// name-file=PATH.
type Option struct {
	Name, Default, Help string
	// Server is true if the option configures the nodes. Such an option is refused for a running cluster.
	Server bool
	// Running is true if the option applies only to a running cluster, as a login does.
	Running bool
	// File is true if the user gives the path of a text file. Cluster.Options then holds the file's contents.
	File bool
	// Check returns an error if a value is not valid. It may be nil.
	Check func(value string) error
}

// Routing is an option for a system whose followers forward requests to the leader. If Info lists it, the benchmark
// finds the leader with Status, passes it to Dial as first, and dials again whenever the leader changes.
var Routing = Option{Name: "routing", Default: "leader", Server: true, Check: OneOf("leader", "stock"),
	Help: "leader connects each client to the current leader; stock lets the client library choose the node"}

// OneOf returns an Option.Check that accepts only the given values.
func OneOf(values ...string) func(string) error {
	return func(value string) error {
		if !slices.Contains(values, value) {
			return fmt.Errorf("want one of %s", strings.Join(values, ", "))
		}
		return nil
	}
}

// CheckDuration is an Option.Check that accepts durations of at least a millisecond.
func CheckDuration(value string) error {
	if d, err := time.ParseDuration(value); err != nil || d < time.Millisecond {
		return errors.New("want a duration of at least 1ms, such as 500ms or 2s")
	}
	return nil
}

// Cluster describes the cluster of one run.
type Cluster struct {
	// Nodes holds each node's addresses, as host:port. The first one is for clients. A node has Info.Ports addresses,
	// or only the first if Running is true.
	Nodes [][]string
	// Advertised holds a proxy's address for each address in Nodes. It is nil unless the run shapes the network.
	Advertised [][]string
	// Running is true if the benchmark did not start the cluster. The cluster may then hold other data, and its
	// server options are unknown.
	Running bool
	// Namespace is a name that is unique to the run, made of letters, digits and hyphens. All keys must be stored
	// under it.
	Namespace string
	// StaleReads is true if the load calls Client.Get with stale set.
	StaleReads bool
	// Keys is the number of keys that the load may write, and Bytes the most that they and their values can take.
	Keys  int
	Bytes int64
	// Generators is the number of processes that generate the load. They share the cluster's free space.
	Generators int
	// Options holds a valid value for every option.
	Options map[string]string
}

// Addrs returns the nodes' client addresses, starting with c.Nodes[first] and wrapping around.
func (c Cluster) Addrs(first int) []string {
	addrs := make([]string, len(c.Nodes))
	for i := range addrs {
		addrs[i] = c.Nodes[(first+i)%len(c.Nodes)][0]
	}
	return addrs
}

// PeerAddr returns the address at which other nodes must reach c.Nodes[index][port]. It is the same for all of them.
func (c Cluster) PeerAddr(index, port int) string {
	if c.Advertised != nil {
		return c.Advertised[index][port]
	}
	return c.Nodes[index][port]
}

// ToLeader reports whether the option Routing is in effect. A client should then send all requests to the node that it
// was dialed with, for as long as it is connected to that node.
func (c Cluster) ToLeader() bool { return !c.Running && c.Options[Routing.Name] == "leader" }

// Duration returns the value of an option that CheckDuration has accepted.
func (c Cluster) Duration(option string) time.Duration {
	d, _ := time.ParseDuration(c.Options[option])
	return d
}

// Node describes one start of a node. Its paths are paths on the node's host.
type Node struct {
	Index     int      // the node's position in Cluster.Nodes
	Restart   bool     // false for the first start, when DataDir is empty
	DataDir   string   // the directory for everything that the node stores; disk faults act on it
	ConfigDir string   // a directory for configuration files, which faults do not affect
	Files     []string // the copies of the files that System.Find returned, in the same order
}

// Command describes a node's process. Signals go to this process and to the processes that it starts. The node ends when
// this process does, so a wrapper script must exec the server.
type Command struct {
	Args  []string          // the program and its arguments; a name without a slash is looked up in the host's PATH
	Env   []string          // additional environment variables, as NAME=value
	Write map[string]string // files to write before the start, by path

	// CleanEnv keeps the user's settings away from the node. The node then inherits only PATH, HOME, USER, LOGNAME,
	// TMPDIR, TZ, LD_LIBRARY_PATH, JAVA_HOME and the variables of the Go runtime, and its locale is C.UTF-8. Otherwise
	// it inherits all variables except those of paxbench. Set it unless the server needs more.
	CleanEnv bool
}

// Status is one node's view of itself.
type Status struct {
	Leader bool
	// Applied is the node's position in the replicated log. A node has caught up once it reaches a position that the
	// leader reported earlier.
	Applied uint64
}

// Description states what a cluster promises, as configured. The audit judges the cluster by it.
type Description struct {
	Version      string
	Durable      bool // an acknowledged write survives a power loss of all nodes
	Linearizable bool // Client.Get without stale is linearizable, even while the leader changes
	// Settings lists what a reader needs to judge a comparison, as "name: value": the sync policy, the election
	// timeout, the kind of read, and the client's keep-alives and reconnect pauses.
	Settings []string
}
