package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// greeters holds the answer at each address.
type greeters map[string]*peerWelcome

func (greeters) JoinVia() []string { return nil }

func (g greeters) Hello(addr string) ([]byte, error) {
	if g[addr] == nil {
		return nil, errors.New("no answer")
	}
	return json.Marshal(g[addr])
}

// TestLogIsKeptWithoutIntactQuorum lets node 1 of five ask its peers, of which node 5 is down. Its damaged log knows only
// node 2. If node 1 gave up the log without three intact members, it could be neither recovered nor repaired.
func TestLogIsKeptWithoutIntactQuorum(t *testing.T) {
	for name, change := range map[string]func(*Loader, greeters){
		"":                         func(*Loader, greeters) {},
		"no answer at all":         func(_ *Loader, g greeters) { clear(g) },
		"one is down":              func(_ *Loader, g greeters) { delete(g, "4") },
		"one recovers":             func(_ *Loader, g greeters) { g["2"].Recovering = true },
		"one is behind":            func(_ *Loader, g greeters) { g["4"].Forwards = false },
		"one has a full disk":      func(_ *Loader, g greeters) { g["4"].Short = "room" },
		"one follows this node":    func(_ *Loader, g greeters) { g["4"].Leader = 1 },
		"one has this node's ID":   func(_ *Loader, g greeters) { g["4"].Node = 1 },
		"one is a read replica":    func(_ *Loader, g greeters) { g["4"].Node = 6 },
		"one has two addresses":    func(_ *Loader, g greeters) { g["4"] = g["3"] },
		"one knows a sixth member": func(_ *Loader, g greeters) { g["3"].Members[6] = "6" },
		"one has another UUID":     func(_ *Loader, g greeters) { g["4"].Founding = "1" },
		"two nodes are a quorum":   func(l *Loader, _ greeters) { l.Quorums = paxos.Quorums{Prepare: 4, Accept: 2} },
	} {
		peers := greeters{}
		for id := wire.NodeID(2); id <= 4; id++ {
			peers[fmt.Sprint(id)] = &peerWelcome{Founding: fmt.Sprintf("%016x", 0), Node: id, Leader: 2, Forwards: id != 2,
				Members: map[wire.NodeID]string{1: "1", 2: "2", 3: "3", 4: "4", 5: "5"}}
		}
		l := &Loader{Settings: Settings{Dir: "dir", FS: memfs.New(), Node: 1}, Greeter: peers}
		change(l, peers)
		if got := l.awaitWelcomes([]string{"2"}, l.haveRecoveryQuorum); got != (name == "") {
			t.Errorf("%q: gives up its log: %v", name, got)
		}
	}
}

// TestWhoMayRejoinUnattended checks that intact peers are not enough for a node to give up its log. It must also be able to
// recover from them.
func TestWhoMayRejoinUnattended(t *testing.T) {
	for name, edit := range map[string]func(*testDir){
		"":                  func(*testDir) {},
		"fixed members":     func(d *testDir) { d.Mode = paxos.ModeBasic },
		"denied descriptor": func(d *testDir) { d.fail("openread", filepath.Join(d.Dir, "descriptor"), syscall.EACCES) },
	} {
		d := twoGroups(t)
		edit(d)
		peers := greeters{}
		for id := wire.NodeID(2); id <= 3; id++ {
			peers[fmt.Sprint(id)] = &peerWelcome{Founding: fmt.Sprintf("%016x", 0), Node: id, Leader: 2, Forwards: id != 2,
				Members: map[wire.NodeID]string{1: "1", 2: "2", 3: "3"}}
		}
		if got := d.loader(Loader{Greeter: peers}).MayRejoinUnattended([]string{"3"}); got != (name == "") {
			t.Errorf("%q: gives up its log: %v", name, got)
		}
	}
}

// TestEveryOtherMemberIsAsked checks that a node asks each member once. It does not serve yet, so it would wait for itself.
func TestEveryOtherMemberIsAsked(t *testing.T) {
	l := Loader{Settings: Settings{Node: 2}}
	got := l.withMembers([]string{"c"}, peerWelcome{Members: map[wire.NodeID]string{1: "a", 2: "b", 3: "c", 4: "d"}})
	if !slices.Equal(got, []string{"c", "a", "d"}) {
		t.Errorf("got %q", got)
	}
}

// TestNoWaitWithoutPeers checks that a node reports its damage at once if it can dial no peer.
func TestNoWaitWithoutPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Loader{}
		began := time.Now()
		if l.awaitWelcomes(nil, l.haveRecoveryQuorum) || time.Since(began) > 0 {
			t.Errorf("has given up its log, or waited for %v", time.Since(began))
		}
	})
}

// TestPeersAreAskedAgain checks over TCP that a node waits for its peers to elect a leader.
func TestPeersAreAskedAgain(t *testing.T) {
	peer, err := transport.Listen(transport.Config{Self: 2, Cluster: 7, Addr: "127.0.0.1:0"})
	d := newTestDir(t, 2)
	d.must(err)
	defer peer.Close()
	leaders := make(chan wire.NodeID, 2)
	leaders <- 0
	leaders <- 2
	close(leaders)
	peer.ServeClients(func(conn *transport.ClientConn) transport.ClientHandler {
		return &fakeDonor{conn, []string{fmt.Sprintf(`{"founding":"%016x","node":2,"leader":%d}`, 0, <-leaders)}}
	})
	d.must(peer.Serve(func(wire.NodeID, *wire.Buffer) {}))
	if !d.loader(Loader{}).awaitWelcomes([]string{peer.Addr().String()}, func(w []peerWelcome) bool { return w[0].intact() }) {
		t.Error("has not waited for the leader")
	}
}

// TestJoinerAloneIsNoQuorum checks that a damaged log is not given up on the word of a joining node that follows a leader,
// but names only itself as a member.
func TestJoinerAloneIsNoQuorum(t *testing.T) {
	l := Loader{Settings: Settings{Node: 3}}
	var w peerWelcome
	w.Node = 8
	w.Forwards = true
	w.Members = map[wire.NodeID]string{8: "h"}
	for _, w.Leader = range []wire.NodeID{1, 8} {
		if got := l.haveRecoveryQuorum([]peerWelcome{w}); got != (w.Leader == 8) {
			t.Errorf("with node %d as its leader, node 8 is a recovery quorum: %v", w.Leader, got)
		}
	}
}
