package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// greeters holds the answer at each address.
type greeters map[string]*peerWelcome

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
		"an older build recovers":  func(_ *Loader, g greeters) { g["4"].Forwards = false },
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
		l := &Loader{Settings: Settings{Dir: "dir", FS: vfs.NewMem(), Node: 1}, Greeter: peers}
		change(l, peers)
		if got := l.awaitWelcomes([]string{"2"}, l.haveRecoveryQuorum); got != (name == "") {
			t.Errorf("%q: gives up its log: %v", name, got)
		}
	}
}
