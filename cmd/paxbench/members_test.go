package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// memberCluster is a cluster of real processes whose membership a test can change.
type memberCluster struct {
	t       *testing.T
	addrs   map[wire.NodeID]string
	dirs    map[wire.NodeID]string
	servers map[wire.NodeID]*server
	peers   map[wire.NodeID]string // each node's --peers value, reused on restart
	certs   string                 // certificate directory, or empty without TLS
}

// bootstrapThree bootstraps a cluster of nodes 1 to 3. It reserves addresses for the given number of nodes, so that
// more can join.
func bootstrapThree(t *testing.T, nodes int) *memberCluster {
	t.Helper()
	c := founders(t, nodes, 3)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--bootstrap")
	}
	return c
}

// founders reserves addresses and directories for the given number of nodes, but starts none of them. The first count
// nodes are the initial members.
func founders(t *testing.T, nodes, count int) *memberCluster {
	t.Helper()
	c := &memberCluster{t: t, addrs: map[wire.NodeID]string{}, dirs: map[wire.NodeID]string{},
		servers: map[wire.NodeID]*server{}, peers: map[wire.NodeID]string{}}
	var ids []wire.NodeID
	for i, addr := range freeAddrs(t, nodes) {
		id := wire.NodeID(i + 1)
		c.addrs[id], c.dirs[id] = addr, filepath.Join(t.TempDir(), "data")
		if i < count {
			ids = append(ids, id)
		}
	}
	for _, id := range ids {
		c.peers[id] = c.format(ids...)
	}
	t.Cleanup(func() {
		for id, s := range c.servers {
			if t.Failed() {
				fmt.Fprintf(t.Output(), "node %d:\n%s", id, s.log)
			}
		}
	})
	return c
}

func (c *memberCluster) format(ids ...wire.NodeID) string {
	some := map[wire.NodeID]string{}
	for _, id := range ids {
		some[id] = c.addrs[id]
	}
	return admin.FormatPeers(some)
}

func (c *memberCluster) args(id wire.NodeID, more ...string) []string {
	// small limits, so that a joining node needs a snapshot
	more = append(more, "--snapshot-bytes", "64KiB", "--retain-bytes", "8KiB")
	more = append(more, c.as(fmt.Sprintf("node-%d", id))...)
	return serveArgs(int(id), c.dirs[id], c.peers[id], more...)
}

// as returns the --tls flag for the named certificate, or nil if the cluster does not use TLS.
func (c *memberCluster) as(name string) []string {
	if c.certs == "" {
		return nil
	}
	return []string{"--tls", filepath.Join(c.certs, name)}
}

// clientTLS returns the TLS configuration of a client with the write role, or nil if the cluster does not use TLS.
func (c *memberCluster) clientTLS() *tls.Config {
	c.t.Helper()
	if c.certs == "" {
		return nil
	}
	config, err := loadTLS(filepath.Join(c.certs, "client-write"))
	if err != nil {
		c.t.Fatal(err)
	}
	return config
}

// admin runs a paxbench command with all nodes as targets, using the admin certificate if the cluster uses TLS.
func (c *memberCluster) admin(command string, args ...string) (code int, stdout, stderr string) {
	c.t.Helper()
	targets := strings.Join(slices.Collect(maps.Values(c.addrs)), ",")
	return spawn(c.t, slices.Concat([]string{command, "--targets", targets, "--cluster-id", "7"}, c.as("client-admin"),
		args)...)
}

func (c *memberCluster) start(id wire.NodeID, more ...string) {
	c.t.Helper()
	c.servers[id] = startServer(c.t, c.args(id, more...)...)
}

// kill simulates a crash of node id by sending it SIGKILL.
func (c *memberCluster) kill(id wire.NodeID) {
	c.servers[id].cmd.Process.Kill()
	c.servers[id].cmd.Wait()
	delete(c.servers, id)
}

// waitRecovered waits until a node that lost its data directory has recovered and votes again.
func (c *memberCluster) waitRecovered(id wire.NodeID) {
	c.t.Helper()
	nodes := admin.Nodes{Cluster: 7, Addrs: []string{c.addrs[id]}}
	var s engine.Status
	var err error
	for deadline := time.Now().Add(time.Minute); s.Incarnation == 0; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("node %d does not vote after a minute: %v, %+v", id, err, s)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		s, err = nodes.Status(ctx, 0)
		cancel()
	}
}

// members runs "paxbench members" against the addresses in c.addrs and decodes its JSON output.
func (c *memberCluster) members(args ...string) (code int, m membersAnswer, errs string) {
	c.t.Helper()
	code, out, errs := c.admin("members", append([]string{"--format", "json"}, args...)...)
	if err := json.Unmarshal([]byte(out), &m); err != nil || m.SchemaVersion != 1 {
		c.t.Fatalf("members %v: exit %d, %v in %s%s", args, code, err, out, errs)
	}
	return code, m, errs
}

// until repeats "paxbench members" until ok accepts the result, for up to a minute. Retries are needed on a slow
// machine, where the leader's disk may stall or the cluster may briefly have no leader.
func (c *memberCluster) until(ok func(code int, m *membersAnswer, errs string) bool, args ...string) (membersAnswer, string) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		code, m, errs := c.members(args...)
		if ok(code, &m, errs) {
			return m, errs
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("members %v: after a minute still exit %d, %+v\n%s", args, code, m, errs)
		}
	}
}

// waitLeader waits for a leader and returns the membership as the leader reports it.
func (c *memberCluster) waitLeader() membersAnswer {
	c.t.Helper()
	m, _ := c.until(func(code int, m *membersAnswer, _ string) bool {
		return code == exitOK && m.Leader != 0 && m.Leader == m.Node
	})
	return m
}

// change makes a membership change and checks that the resulting members are ids. If the outcome is unknown, it checks
// whether the change took effect and retries if not.
func (c *memberCluster) change(ids string, args ...string) {
	c.t.Helper()
	unknown := false
	c.until(func(code int, m *membersAnswer, errs string) bool {
		switch {
		case code == exitOK && (m.Outcome != outcomeDone || memberIDs(*m) != ids):
			c.t.Fatalf("members %v: %s, members %s, want %s", args, m.Outcome, memberIDs(*m), ids)
		case code == exitOK:
			return true
		case code != exitRuntime || m.Outcome == outcomeDone:
			c.t.Fatalf("members %v: exit %d, %+v\n%s", args, code, m, errs)
		}
		unknown = unknown || m.Outcome == outcomeUnknown
		if unknown {
			now := c.waitLeader()
			return len(now.Configurations) == 1 && memberIDs(now) == ids
		}
		return false
	}, args...)
}

// memberIDs formats the sorted node IDs of the newest configuration, such as "[1 2 4]".
func memberIDs(m membersAnswer) string {
	if len(m.Configurations) == 0 {
		return ""
	}
	return fmt.Sprint(slices.Sorted(maps.Keys(m.Configurations[len(m.Configurations)-1].Members)))
}

// join starts node id with the members in knows as its --peers, and adds it to the cluster. The resulting members must
// be ids.
func (c *memberCluster) join(ids string, id wire.NodeID, knows ...wire.NodeID) {
	c.t.Helper()
	c.peers[id] = c.format(append(knows, id)...)
	c.start(id, "--join", "--bootstrap")
	c.change(ids, "add", fmt.Sprintf("%d=%s", id, c.addrs[id]))
}

// ledger records the outcome of each write of a background load. Every write has a unique key.
type ledger struct {
	mu    sync.Mutex
	acked []string
	never []string // keys of writes that were certainly not applied
	other int      // number of writes with an unknown outcome

	last time.Time     // time of the latest acknowledgement
	gap  time.Duration // longest time between two acknowledgements

	stop context.CancelFunc
	done sync.WaitGroup
}

// record notes the outcome of a write.
func (l *ledger) record(key string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err == nil:
		now := time.Now()
		if len(l.acked) > 0 {
			l.gap = max(l.gap, now.Sub(l.last))
		}
		l.acked, l.last = append(l.acked, key), now
	case client.MayBeDone(err):
		l.other++
	default:
		l.never = append(l.never, key)
	}
}

// load starts three clients that write in the background until audit stops them.
func (c *memberCluster) load() *ledger {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	l := &ledger{stop: cancel}
	for w := range 3 {
		cl, err := client.Dial(ctx, client.Config{Addrs: slices.Collect(maps.Values(c.addrs)), Cluster: 7})
		if err != nil {
			c.t.Fatal(err)
		}
		l.done.Go(func() {
			defer cl.Close()
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("writer-%d-%d", w, n)
				_, err := cl.Do(context.Background(),
					kv.AppendPut(nil, []byte(key), []byte("of "+key+strings.Repeat(".", 200))))
				l.record(key, err)
			}
		})
	}
	c.t.Cleanup(cancel)
	return l
}

// goesOn waits until 50 more writes are acknowledged. That is more than the load normally has in flight, so it shows
// that the cluster accepts new writes.
func (l *ledger) goesOn(t *testing.T) {
	t.Helper()
	from := l.count()
	for deadline := time.Now().Add(60 * time.Second); l.count() < from+50; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d writes were acknowledged in a minute", l.count()-from)
		}
	}
}

// count returns the number of acknowledged writes.
func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked)
}

// rows returns all keys and values stored on the node at addr.
func (c *memberCluster) rows(ctx context.Context, nodes admin.Nodes, addr string) map[string]kv.Row {
	c.t.Helper()
	n, err := nodes.Dial(ctx, addr, 1)
	for err != nil && ctx.Err() == nil { // on a busy machine one attempt may time out
		time.Sleep(20 * time.Millisecond)
		n, err = nodes.Dial(ctx, addr, 1)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	defer n.Close()
	rows := map[string]kv.Row{}
	for from := uint64(0); ; {
		body, _, err := n.Query(ctx, kv.AppendQueryScan(nil, from, 0, true), wire.QueryStale)
		if err != nil {
			c.t.Fatal(err)
		}
		page, err := kv.DecodeScanPage(body)
		if err != nil {
			c.t.Fatal(err)
		}
		for r, ok := page.Next(); ok; r, ok = page.Next() {
			rows[string(r.Key)] = r
		}
		if err := page.Err(); err != nil {
			c.t.Fatal(err)
		}
		if from = page.NextRow; from == 0 {
			return rows
		}
	}
}

// audit stops the load and checks the state of each given node. Every acknowledged write must have been applied exactly
// once, and no rejected write may have been applied.
func (c *memberCluster) audit(l *ledger, ids ...wire.NodeID) {
	c.t.Helper()
	for l.count() < 200 { // fewer writes would prove too little
		l.goesOn(c.t)
	}
	l.stop()
	l.done.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	nodes := admin.Nodes{Cluster: 7, TLS: c.clientTLS()}
	for _, id := range ids {
		nodes.Addrs = append(nodes.Addrs, c.addrs[id])
	}
	if _, err := nodes.ConvergedGroups(ctx); err != nil {
		c.t.Fatal(err)
	}
	for _, addr := range nodes.Addrs {
		rows := c.rows(ctx, nodes, addr)
		lost := 0
		for _, key := range l.acked {
			if r := rows[key]; !r.Present || r.Version != 1 || !strings.HasPrefix(string(r.Value), "of "+key+".") {
				lost++
			}
		}
		done := 0
		for _, key := range l.never {
			if rows[key].Present {
				done++
			}
		}
		if lost+done > 0 {
			c.t.Errorf("%s: of %d acknowledged writes %d are lost or doubled; of %d that were refused %d were done",
				addr, len(l.acked), lost, len(l.never), done)
		}
	}
	c.t.Logf("%d acknowledged, read back from nodes %v; %d certainly not done, %d not known", len(l.acked), ids,
		len(l.never), l.other)
}

// TestMembersReplaceDead replaces a dead node under load, with real processes. The new node must catch up and count
// toward the quorum, no acknowledged write may be lost in later crashes, and restarted nodes must use the new
// membership instead of the initial one. The test also checks that the members command reports each outcome correctly.
func TestMembersReplaceDead(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := bootstrapThree(t, 4)
	l := c.load()
	l.goesOn(t)
	c.kill(3)
	l.goesOn(t)
	c.join("[1 2 3 4]", 4, 1, 2)
	l.goesOn(t)
	c.change("[1 2 4]", "remove", "3")
	l.goesOn(t)

	// Kill each member in turn. While node 1 or 2 is down, the quorum needs the new node's vote.
	c.kill(1)
	l.goesOn(t)
	c.start(1)
	c.kill(2)
	l.goesOn(t)
	c.start(2)
	c.kill(4)
	l.goesOn(t)
	for says, args := range map[string][]string{
		`"multi joined", not by "multi"`: nil, // a node that joined must be restarted with --join
		"leave out --bootstrap":          {"--join", "--bootstrap"},
	} {
		if code, _, errs := spawn(t, c.args(4, args...)...); code != exitRuntime || !strings.Contains(errs, says) {
			t.Errorf("%v: exit %d, no %q:\n%s", args, code, says, errs)
		}
	}
	c.start(4, "--join")
	l.goesOn(t)
	c.audit(l, 1, 2, 4)

	// An invalid change must be reported as certainly not done. A change that times out must be reported as possibly
	// done.
	for says, args := range map[string][]string{
		"ids are never used again": {"add", "3=" + c.addrs[3]},
		"not a member":             {"remove", "3"},
		"member already":           {"add", "4=" + c.addrs[4]},
	} {
		m, errs := c.until(func(code int, m *membersAnswer, _ string) bool {
			return code == exitRuntime && m.Outcome == outcomeNotDone && strings.Contains(m.Error, says)
		}, args...)
		if !strings.Contains(errs, "certainly not done: ") || !strings.Contains(errs, says) {
			t.Errorf("%v: %+v\n%s", args, m, errs)
		}
	}
	m, errs := c.until(func(code int, m *membersAnswer, _ string) bool { // this change times out
		return code == exitRuntime && m.Outcome == outcomeUnknown
	}, "add", "5="+freeAddrs(t, 1)[0], "--timeout", "700ms") // nothing listens at this address
	if !strings.Contains(errs, "MAY BE DONE") {
		t.Errorf("%+v\n%s", m, errs)
	}
	if m := c.waitLeader(); m.Outcome != "" || len(m.Configurations) != 1 || memberIDs(m) != "[1 2 4]" {
		t.Errorf("list: %+v", m)
	}
	code, out, errs := spawn(t, "members", "list", "--targets", c.addrs[4], "--cluster-id", "7")
	if code != exitOK || !strings.Contains(out, "3 members, in effect") ||
		!strings.Contains(out, "  node 4  "+c.addrs[4]) || strings.Count(out, "leader") != 1 {
		t.Errorf("as text: exit %d\n%s%s", code, out, errs)
	}
	for _, s := range c.servers {
		s.end(t)
	}
	if code, m, errs := c.members("remove", "4", "--timeout", "300ms"); code != exitRuntime ||
		m.Outcome != outcomeNotDone ||
		!strings.Contains(errs, "certainly not done: gave up: no node of cluster 7 answers") ||
		!strings.Contains(errs, "check --targets and --cluster-id") {
		t.Errorf("with all nodes stopped: %+v\n%s", m, errs)
	}
}

// TestMembersGrowAndShrink grows a cluster of real processes to five nodes and shrinks it to three, under load. The
// cluster must keep accepting writes and lose none, and a removed node must stop leading.
func TestMembersGrowAndShrink(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := bootstrapThree(t, 5)
	l := c.load()
	l.goesOn(t)
	c.join("[1 2 3 4]", 4, 1, 2, 3)
	l.goesOn(t)
	c.join("[1 2 3 4 5]", 5, 2, 3)
	l.goesOn(t)
	left := []wire.NodeID{1, 2, 3, 4, 5}
	for range 2 { // remove the current leader twice
		gone := c.waitLeader().Leader
		at := slices.Index(left, gone)
		if at < 0 {
			t.Fatalf("node %d leads, the members are %v", gone, left)
		}
		left = slices.Delete(left, at, at+1)
		c.change(fmt.Sprint(left), "remove", strconv.Itoa(int(gone)))
		l.goesOn(t)                                               // the removed node is still running
		c.until(func(code int, m *membersAnswer, _ string) bool { // wait for a different leader
			return code == exitOK && m.Leader != gone && m.Leader == m.Node
		})
		c.servers[gone].awaitLog(t, "no member any more")
		c.servers[gone].end(t)
		delete(c.servers, gone)
		l.goesOn(t)
	}
	c.kill(left[0]) // two of three members remain
	l.goesOn(t)
	if left[0] > 3 {
		c.start(left[0], "--join")
	} else {
		c.start(left[0])
	}
	l.goesOn(t)
	c.audit(l, left...)
	for _, s := range c.servers {
		s.end(t)
	}
}

// TestMembersReadReplica checks, with real processes, that a read replica never counts toward a quorum, never leads and
// is not listed as a member by status. It must also come back after losing its data, and vote once it is promoted.
func TestMembersReadReplica(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := bootstrapThree(t, 4)
	l := c.load()
	l.goesOn(t)
	c.peers[4] = c.format(1, 4)
	c.start(4, "--join", "--bootstrap")
	c.change("[1 2 3]", "add", "4="+c.addrs[4], "--replica")
	l.goesOn(t)
	s := statusUntil(t, c.addrs[4], exitOK)
	if len(s.Members) != 3 || len(s.ReadReplicas) != 1 || s.ReadReplicas[0].Status.Role != "replica" {
		t.Errorf("%+v", s)
	}
	if code, out, errs := spawn(t, "members", "--targets", c.addrs[4], "--cluster-id", "7"); code != exitOK ||
		!strings.Contains(out, "3 members, in effect") ||
		!strings.Contains(out, "  node 4  "+c.addrs[4]+"  read replica\n") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}

	// Leave one member and the read replica running. They would form a quorum if the replica's vote counted as a
	// member's.
	c.kill(1)
	c.kill(2)
	s = statusUntil(t, c.addrs[4], exitNoWrites)
	if s.Leader != 0 || !strings.Contains(s.Attention[0].What, "1 of 3 members can vote") {
		t.Errorf("%+v", s)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if cl, err := client.Dial(ctx, client.Config{Addrs: []string{c.addrs[3], c.addrs[4]}, Cluster: 7}); err == nil {
		if _, err := cl.Do(ctx, kv.AppendPut(nil, []byte("k"), []byte("v"))); err == nil {
			t.Error("a member and a read replica have acknowledged a write")
		}
		cl.Close()
	}
	if log := c.servers[4].log.String(); strings.Contains(log, "msg=leading") {
		t.Errorf("the read replica has led:\n%s", log)
	}
	c.start(1)
	c.start(2)

	// A read replica has no votes to lose, so it may restart with an empty directory.
	c.kill(4)
	if err := os.RemoveAll(c.dirs[4]); err != nil {
		t.Fatal(err)
	}
	c.start(4, "--join", "--bootstrap")
	l.goesOn(t)
	statusUntil(t, c.addrs[4], exitOK)

	c.change("[1 2 3 4]", "promote", "4")
	l.goesOn(t)
	c.kill(1)
	l.goesOn(t) // the quorum of three needs the promoted node
	c.audit(l, 2, 3, 4)
	if code, _, errs := c.members("add", "5="+freeAddrs(t, 1)[0], "--replica", "--timeout", "1ms"); code != exitRuntime {
		t.Errorf("exit %d: %s", code, errs)
	}
	if code, _, errs := spawn(t, "members", "remove", "4", "--replica", "--targets", c.addrs[4], "--cluster-id",
		"7"); code != exitUsage || !strings.Contains(errs, "--replica only applies to members add") {
		t.Errorf("exit %d: %s", code, errs)
	}
}

// TestMembersOtherModes checks that a membership change in a mode with fixed membership fails with the reason, instead
// of being retried until the timeout.
func TestMembersOtherModes(t *testing.T) {
	t.Parallel()
	c := &memberCluster{t: t, addrs: map[wire.NodeID]string{1: freeAddrs(t, 1)[0]}}
	s := startServer(t, serveArgs(1, filepath.Join(t.TempDir(), "data"), c.format(1), "--bootstrap", "--mode",
		"basic")...)
	code, m, errs := c.members("add", "2="+freeAddrs(t, 1)[0])
	if code != exitRuntime || m.Outcome != outcomeNotDone ||
		!strings.Contains(errs, "mode basic has a fixed membership") {
		t.Errorf("exit %d, %+v\n%s", code, m, errs)
	}
	if code, m, _ := c.members("list"); code != exitOK || memberIDs(m) != "[1]" || m.Node != 1 {
		t.Errorf("exit %d, %+v", code, m)
	}
	s.end(t)
}

// TestMembersMayBeDone checks that a membership change is reported with an unknown outcome if the only node dies or
// the command is interrupted while the change is in progress. The command must not report it as not done.
func TestMembersMayBeDone(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	addr := freeAddrs(t, 1)[0]
	dir := filepath.Join(t.TempDir(), "data")
	bootstrap := []string{"--bootstrap"}
	for want, end := range map[int]func(s *server, command *os.Process){
		exitRuntime:     func(s *server, _ *os.Process) { s.cmd.Process.Kill() },
		exitInterrupted: func(_ *server, command *os.Process) { command.Signal(os.Interrupt) },
	} {
		s := startServer(t, serveArgs(1, dir, "1="+addr, bootstrap...)...)
		bootstrap = nil
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		until := func(want error) {
			// until sends an invalid change until the leader answers with want. The leader answers ErrInvalid when it
			// is idle, and ErrBusy while another change is in progress.
			for {
				if _, err := client.Admin(ctx, addr, 7, "members add 1="+addr); errors.Is(err, want) {
					return
				} else if ctx.Err() != nil {
					t.Fatalf("%v, want %v\n%s", err, want, s.log)
				}
			}
		}
		// the node leads and is idle
		until(client.ErrInvalid)
		// nothing listens at this address
		cmd := exec.Command(program, "members", "add", "2="+freeAddrs(t, 1)[0], "--targets", addr, "--cluster-id", "7",
			"--format", "json", "--timeout", "10s")
		var out, errs bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &errs
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		until(client.ErrBusy)
		end(s, cmd.Process)
		cmd.Wait()
		var m membersAnswer
		if err := json.Unmarshal(out.Bytes(), &m); err != nil {
			t.Fatalf("%v: %s", err, out.String())
		}
		if code := cmd.ProcessState.ExitCode(); code != want || m.Outcome != outcomeUnknown || m.Error == "" ||
			!strings.Contains(errs.String(), "MAY BE DONE") {
			t.Errorf("exit %d, want %d, %+v\n%s", code, want, m, errs.String())
		}
		s.cmd.Process.Kill()
		s.cmd.Wait()
	}
}

// TestMembersMove checks, with real processes, that:
//   - a node can join when the only member it knows is a follower;
//   - a member can move to a new address, and the others remember that address across restarts;
//   - the member list marks a dead member.
func TestMembersMove(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := bootstrapThree(t, 5)
	l := c.load()
	l.goesOn(t)
	follower := wire.NodeID(1)
	if c.waitLeader().Leader == follower {
		follower = 2
	}
	there := c.addrs[5]
	delete(c.addrs, 5)
	c.join("[1 2 3 4]", 4, follower)
	for says, args := range map[string][]string{
		"node 2 answers at " + c.addrs[2]: {"move", "4=" + c.addrs[2]},
		"node 9 is not a member":          {"move", "9=" + freeAddrs(t, 1)[0]},
	} {
		if code, m, errs := c.members(args...); code != exitRuntime || m.Outcome != outcomeNotDone ||
			!strings.Contains(errs, says) {
			t.Errorf("%v: exit %d, %+v\n%s", args, code, m, errs)
		}
	}
	c.kill(4)
	c.addrs[4] = there
	c.peers[4] = c.format(4, follower)
	c.start(4, "--join")
	c.change("[1 2 3 4]", "move", "4="+there)
	l.goesOn(t)
	for id := range wire.NodeID(3) { // their --peers do not list node 4
		c.kill(id + 1)
		c.start(id + 1)
		l.goesOn(t)
	}
	if m := c.waitLeader(); m.Configurations[0].Members[4] != there {
		t.Errorf("%+v", m)
	}
	c.audit(l, 1, 2, 3, 4)

	c.kill(2)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		// retry, because node 2 may have been the leader
		code, out, errs := spawn(t, "members", "--targets", there, "--cluster-id", "7")
		if code == exitOK && strings.Count(out, "does not answer") == 1 && strings.Contains(out,
			c.addrs[2]+"  does not answer: connection refused\n") && strings.Contains(out, "leader") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the list after node 2 died: exit %d\n%s%s", code, out, errs)
		}
	}
}

// TestInitialMembersMoveByPeers checks that the initial members find each other after they are restarted one at a time
// with new addresses in --peers. It also checks that a subscriber gets an error, instead of waiting forever, when its
// node is removed.
func TestInitialMembersMoveByPeers(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := bootstrapThree(t, 6)
	for id := range wire.NodeID(3) {
		c.addrs[id+1] = c.addrs[id+4]
		delete(c.addrs, id+4)
	}
	for id := range wire.NodeID(3) {
		c.kill(id + 1)
		c.peers[id+1] = c.format(1, 2, 3)
		c.start(id + 1)
	}
	l := c.load()
	l.goesOn(t)
	l.goesOn(t)
	l.goesOn(t)
	l.goesOn(t)
	c.audit(l, 1, 2, 3)
	leader := c.waitLeader().Leader
	gone := leader%3 + 1
	n, err := client.DialNode(t.Context(), c.addrs[gone], 7, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	ended := make(chan error, 1)
	go func() {
		for _, err := range n.Subscribe(t.Context(), 1<<40) {
			if err != nil {
				ended <- err
			}
		}
	}()
	c.until(func(code int, _ *membersAnswer, _ string) bool { return code == exitOK }, "remove",
		strconv.Itoa(int(gone)))
	if err := <-ended; !errors.Is(err, client.ErrRemoved) {
		t.Errorf("the subscriber of the removed node got %v, want ErrRemoved", err)
	}
}
