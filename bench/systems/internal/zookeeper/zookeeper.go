// Package zookeeper is the adapter for Apache ZooKeeper.
package zookeeper

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf16"

	"github.com/go-zookeeper/zk"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/bench/systems/internal/login"
	"github.com/paxbench/paxbench/internal/units"
)

// The indexes of a node's addresses.
const (
	clientPort = iota
	quorumPort
	electionPort
)

// These limits, in ticks, come from ZooKeeper's sample configuration.
const initLimit, syncLimit = 10, 5

const (
	electionDefault = syncLimit * 2 * time.Second
	initTimeMin     = 2 * time.Second // with short ticks, a JVM that has just started needs more than initLimit
)

// System implements system.System.
type System struct {
	exists sync.Map // the paths that this process's clients have created; see client.Put
}

func (*System) Info() system.Info {
	return system.Info{Name: "zookeeper", Ports: 3, Advertises: true, Options: append([]system.Option{
		{Name: "fsync", Default: "always", Server: true, Check: system.OneOf("always", "never"),
			Help: "always, or never for forceSync=no"},
		{Name: "election-timeout", Default: electionDefault.String(), Server: true, Check: system.CheckDuration,
			Help: "how long a node waits for a silent peer; tickTime is a fifth of it"},
		{Name: "tick-time", Server: true, Check: system.CheckDuration, Help: "tickTime, in place of election-timeout"},
		{Name: "heap", Default: "1GiB", Server: true, Check: login.CheckSize,
			Help: "each server's Java heap, which holds all keys and values"},
		system.Routing,
	}, login.Options(login.Prefix, system.Option{Name: "data-limit", Default: "64MiB", Running: true,
		Check: login.CheckSize, Help: "how much of the servers' heap the load's znodes may take"})...)}
}

func tickTime(c system.Cluster) time.Duration {
	return cmp.Or(c.Duration("tick-time"), c.Duration("election-timeout")/syncLimit).Truncate(time.Millisecond)
}

func heapMiB(c system.Cluster) int64 {
	heap, _ := units.ParseBytes(c.Options["heap"]) // the option's Check has accepted it
	return heap >> 20
}

// debianJars are the jars that Debian's server needs. Copying them leaves only Java to be installed on other hosts.
var debianJars = []string{"zookeeper", "zookeeper-jute", "slf4j-api", "slf4j-simple", "metrics-core", "snappy-java",
	"commons-io", "netty-buffer", "netty-common", "netty-handler", "netty-transport"}

// Find returns the class path.
func (*System) Find() (jars []string, err error) {
	if home := os.Getenv("ZOOKEEPER_HOME"); home != "" {
		if jars, _ = filepath.Glob(filepath.Join(home, "lib", "*.jar")); len(jars) == 0 || !filepath.IsAbs(home) {
			return nil, fmt.Errorf("ZOOKEEPER_HOME=%s is not the absolute path of a binary release with lib/*.jar", home)
		}
		return jars, nil
	}
	for _, name := range debianJars {
		jar := "/usr/share/java/" + name + ".jar"
		if _, err := os.Stat(jar); err != nil {
			return nil, fmt.Errorf("ZooKeeper is not installed: %s is missing. Set ZOOKEEPER_HOME to an unpacked "+
				"release, or install it with:\n    sudo apt-get install zookeeper", jar)
		}
		jars = append(jars, jar)
	}
	return jars, nil
}

func (*System) Command(c system.Cluster, n system.Node) (system.Command, error) {
	tick, election := tickTime(c), c.Duration("election-timeout")
	if tick == 0 {
		return system.Command{}, errors.New("--system-option election-timeout: ZooKeeper needs at least 5ms")
	} else if c.Options["tick-time"] != "" && election != electionDefault && election != syncLimit*tick {
		return system.Command{}, errors.New("--system-option tick-time contradicts election-timeout; give only one")
	}
	host, port, _ := net.SplitHostPort(c.Nodes[n.Index][clientPort])
	dir := property(n.DataDir)
	config := fmt.Sprintf("tickTime=%d\ninitLimit=%d\nsyncLimit=%d\ndataDir=%s\ndataLogDir=%s\n"+
		"clientPortAddress=%s\nclientPort=%s\nmaxClientCnxns=0\nadmin.enableServer=false\nforceSync=%s\n"+
		"autopurge.purgeInterval=1\nmaxSessionTimeout=%d\n",
		tick.Milliseconds(), max(initLimit, int(initTimeMin/tick)), syncLimit, dir, dir, host, port,
		map[string]string{"always": "yes", "never": "no"}[c.Options["fsync"]],
		max(20*tick, sessionTimeout).Milliseconds())
	for i, addrs := range c.Nodes {
		quorum, votes := c.PeerAddr(i, quorumPort), c.PeerAddr(i, electionPort)
		if i == n.Index { // a server listens at its own entry
			quorum, votes = addrs[quorumPort], addrs[electionPort]
		}
		_, election, _ := net.SplitHostPort(votes)
		config += fmt.Sprintf("server.%d=%s:%s\n", i+1, quorum, election)
	}
	file := path.Join(n.ConfigDir, "zoo.cfg")
	return system.Command{
		CleanEnv: true,
		Args: []string{"java", fmt.Sprintf("-Xmx%dm", heapMiB(c)), "-XX:-UsePerfData",
			"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
			"-cp", strings.Join(n.Files, ":"), "org.apache.zookeeper.server.quorum.QuorumPeerMain", file},
		// Every start writes myid, because nothing syncs it and a power loss may take it.
		Write: map[string]string{file: config, path.Join(n.DataDir, "myid"): fmt.Sprintln(n.Index + 1)},
	}, nil
}

// property encodes a value for a Java properties file, which is read as Latin-1 and has backslash escapes.
func property(value string) (text string) {
	for _, u := range utf16.Encode([]rune(value)) {
		if u <= ' ' || u > '~' || u == '\\' {
			text += fmt.Sprintf(`\u%04x`, u)
		} else {
			text += string(rune(u))
		}
	}
	return text
}

// srvr returns the fields of the answer to the four-letter command srvr, which servers allow by default.
func srvr(ctx context.Context, secure *tls.Config, addr string) (map[string]string, error) {
	conn, err := dial(ctx, secure, addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(conn, 1<<16))
	fields := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		fields[name] = value
	}
	if fields["Mode"] == "" {
		return nil, errors.Join(fmt.Errorf("%s answers %.80q", addr, text), err)
	}
	return fields, nil
}

func (*System) Status(ctx context.Context, c system.Cluster, index int) (system.Status, error) {
	fields, err := srvr(ctx, nil, c.Nodes[index][clientPort])
	if err != nil {
		return system.Status{}, err
	}
	zxid, err := strconv.ParseUint(fields["Zxid"], 0, 64)
	leads := fields["Mode"] == "leader" || fields["Mode"] == "standalone"
	if leads && uint32(zxid) == 0 {
		// The epoch has no transaction yet, so followers never reach this zxid. They serve only once they are in sync.
		zxid = 0
	}
	return system.Status{Leader: leads, Applied: zxid}, err
}

// Identify names an ensemble by its servers' numbers and ports, because ZooKeeper has no ID for it, and the servers may
// know each other under different host names.
func (s *System) Identify(ctx context.Context, c system.Cluster, index int) (string, error) {
	c.Nodes = c.Nodes[index:][:1]
	try, cancel := context.WithTimeout(ctx, login.TryLimit)
	defer cancel()
	cl, err := s.connect(try, c, 0)
	if err != nil {
		return "", login.Diagnose(ctx, c, c.Nodes[0][0], err)
	}
	defer cl.Close()
	config, err := await(ctx, func() ([]byte, error) {
		config, _, err := cl.conn.Get("/zookeeper/config")
		return config, err
	})
	if err != nil {
		return "", nil // old servers do not have it, and others may hide it
	}
	var servers []string
	for _, m := range serverLine.FindAllStringSubmatch(string(config), -1) {
		servers = append(servers, m[1]+m[2])
	}
	if servers == nil {
		return "standalone server " + c.Nodes[0][0], nil
	}
	slices.Sort(servers)
	return "servers " + strings.Join(servers, " "), nil
}

var serverLine = regexp.MustCompile(`(?m)^server\.(\d+)=[^;\n]*(:\d+:\d+):[a-z]`)

// znodeOverhead is a generous estimate of the heap that a znode takes besides its name and data.
const znodeOverhead = 400

func (s *System) Prepare(ctx context.Context, c system.Cluster) (system.Description, error) {
	// A server keeps all znodes in its heap, and exits when that is full. Clients cannot ask how large it is.
	limit, _ := units.ParseBytes(c.Options["data-limit"])
	if need := c.Bytes + znodeOverhead*int64(c.Keys); c.Running && need > limit {
		return system.Description{}, system.Refusef("the load's znodes may take %d MiB of each server's heap; lower "+
			"--keys or --value-size, or raise --system-option data-limit if the servers have room", need>>20+1)
	}
	cl, err := s.connect(ctx, c, 0)
	if err != nil {
		return system.Description{}, err
	}
	defer cl.Close()
	_, err = await(ctx, func() (string, error) { return cl.conn.Create(cl.root, nil, 0, cl.acl) })
	switch {
	case errors.Is(err, zk.ErrNoNode):
		return system.Description{}, system.Refusef("--system-option prefix: %s does not exist", path.Dir(cl.root))
	case errors.Is(err, zk.ErrNoAuth):
		// A server accepts any password, and only then finds that it gives no rights.
		return system.Description{}, fmt.Errorf("%w; the load must be allowed to create %s, and --system-option "+
			"prefix=/PATH moves it", login.Denied(c, err, ""), cl.root)
	case err != nil && err.Error() == errLoginEnforced:
		return system.Description{}, login.Denied(c, err, "; SASL is not supported")
	case err != nil && !errors.Is(err, zk.ErrNodeExists):
		return system.Description{}, err
	}
	// A leader answers sync without asking a quorum, so one that has been replaced may return stale values.
	d := system.Description{Linearizable: false}
	if fields, err := srvr(ctx, cl.secure, cl.conn.Server()); err == nil {
		d.Version, _, _ = strings.Cut(fields["Zookeeper version"], "-")
	} else if !c.Running { // a running cluster may be behind a proxy that does not forward srvr
		return system.Description{}, fmt.Errorf("reading the version: %w", err)
	}
	if !c.Running {
		sync := "sync: never (forceSync=no)"
		if d.Durable = c.Options["fsync"] == "always"; d.Durable {
			sync = "sync: before every acknowledgement (forceSync=yes)"
		}
		tick := tickTime(c)
		d.Settings = []string{sync, fmt.Sprintf("election timeout: %s (tickTime %s, syncLimit %d), or a closed connection",
			syncLimit*tick, tick, syncLimit), fmt.Sprintf("Java heap: %.3g GiB", float64(heapMiB(c))/1024)}
	}
	reads := "reads: sync, then getData"
	if c.StaleReads {
		reads = "reads: getData without sync"
	}
	d.Settings = append(d.Settings, reads, fmt.Sprintf(
		"client: one node at a time, session timeout %s, reconnect pause %s", sessionTimeout, reconnectPause))
	return d, nil
}

func (s *System) Dial(ctx context.Context, c system.Cluster, first int) (system.Client, error) {
	return s.connect(ctx, c, first)
}

func (s *System) Remove(ctx context.Context, c system.Cluster) error {
	cl, err := s.connect(ctx, c, 0)
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, err = await(ctx, func() (any, error) { return nil, cl.removeAll() }); errors.Is(err, errNoRoot) {
		return nil
	}
	return err
}

var errNoRoot = errors.New("the namespace does not exist")

func (c *client) removeAll() error {
	if _, err := c.conn.Sync(c.root); err != nil {
		return err
	}
	keys, _, err := c.conn.Children(c.root)
	if errors.Is(err, zk.ErrNoNode) {
		return errNoRoot
	} else if err != nil {
		return err
	}
	for batch := range slices.Chunk(keys, 1000) {
		var deletes []any
		for _, key := range batch {
			deletes = append(deletes, &zk.DeleteRequest{Path: c.root + "/" + key, Version: anyVersion})
		}
		if _, err := c.conn.Multi(deletes...); err != nil {
			return err
		}
	}
	return c.conn.Delete(c.root, anyVersion)
}
