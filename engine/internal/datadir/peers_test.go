package datadir

import (
	"maps"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/wire"
)

// TestSavedPeers checks that the sample file stays readable, and does not override an address that is given.
func TestSavedPeers(t *testing.T) {
	c := Settings{Dir: "testdata", Members: map[wire.NodeID]string{1: "new:7001", 2: "", 3: ""}}
	if !c.FillAddrs() || !maps.Equal(c.Members, map[wire.NodeID]string{1: "new:7001", 2: "b:7001", 3: ""}) {
		t.Errorf("the members are %v", c.Members)
	}
}

// TestWhichDirectoryIsUsed checks that any trace of a running cluster counts, and so does a file that may hide one. A node
// with JoinVia would otherwise take its settings from whichever cluster answers.
func TestWhichDirectoryIsUsed(t *testing.T) {
	for name, edit := range map[string]func(*testDir, wire.GroupID){
		"":         func(*testDir, wire.GroupID) {},
		"snapshot": func(d *testDir, g wire.GroupID) { d.snapshot(nil, g, 1, 0) },
		"chosen":   func(d *testDir, g wire.GroupID) { d.append(recordOf(wire.KindAccept, g, 1, 2, 1, emptyBatch())) },
		"restored": func(d *testDir, _ wire.GroupID) { d.must(d.writeOrigin(1, "")) },
		"UUID": func(d *testDir, _ wire.GroupID) {
			d.must(identity.Create(d.mem, filepath.Join(d.Dir, IdentityFile), wire.FoundingMin, 1))
		},
		"denied identity": func(d *testDir, _ wire.GroupID) {
			d.fail("openread", filepath.Join(d.Dir, IdentityFile), syscall.EACCES)
		},
		"denied descriptor": func(d *testDir, _ wire.GroupID) {
			d.fail("openread", filepath.Join(d.Dir, "descriptor"), syscall.EACCES)
		},
	} {
		inEachGroup(t, name, func(t *testing.T, d *testDir, g wire.GroupID) {
			d.append(recordOf(wire.KindAccept, 3-g, 1, 1, 0, emptyBatch()))
			edit(d, g)
			for range 20 { // the groups are visited in random order
				if got := d.Used(); got != (name != "") {
					t.Fatalf("used: %v", got)
				}
			}
		})
	}
}

// TestOnlyItsOwnLogIsRecorded checks that a node does not take the initial members or the groups from a foreign log.
func TestOnlyItsOwnLogIsRecorded(t *testing.T) {
	d := twoGroups(t)
	for name, c := range map[string]Settings{
		"":                {FS: d.FS, Cluster: 7, Node: 1},
		"another node":    {FS: d.FS, Cluster: 7, Node: 2},
		"another cluster": {FS: d.FS, Cluster: 8, Node: 1},
		"no log":          {FS: memfs.New()},
	} {
		c.Dir = d.Dir
		if got, ok := c.Logged(); ok != (name == "") || ok != (len(got.Members) == 3) {
			t.Errorf("%q: members %v, %v", name, got.Members, ok)
		}
		c.Groups = 3
		c.GroupsFixed = true
		if err := (&Loader{Settings: c}).checkGroups(); (err != nil) != (name == "") {
			t.Errorf("%q, with more groups: %v", name, err)
		}
	}
}

// TestFillAddrs checks where an initial member with JoinVia finds the others. It must not add to the initial members, which
// are part of its log's identity.
func TestFillAddrs(t *testing.T) {
	type addrs = map[wire.NodeID]string
	for name, c := range map[string]struct {
		saved, logged, want addrs
		complete            bool
	}{
		"unknown":          {nil, nil, addrs{1: "", 2: "given", 3: ""}, false},
		"saved":            {addrs{1: "a", 2: "b", 3: "c"}, nil, addrs{1: "a", 2: "given", 3: "c"}, true},
		"saved as removed": {addrs{1: "a", 3: ""}, nil, addrs{1: "a", 2: "given", 3: ""}, true},
		"partly saved":     {addrs{1: "a"}, nil, addrs{1: "a", 2: "given", 3: ""}, false},
		"logged":           {nil, addrs{1: "a", 2: "b", 3: "c", 4: "d"}, addrs{1: "a", 2: "given", 3: "c"}, true},
		"removed":          {nil, addrs{1: "a", 2: "b"}, addrs{1: "a", 2: "given", 3: ""}, true},
		"partly logged":    {nil, addrs{1: "", 2: "b", 3: "c"}, addrs{1: "", 2: "given", 3: "c"}, false},
	} {
		d := twoGroups(t)
		if c.logged != nil {
			m := wire.Membership{Last: 4}
			for _, id := range slices.Sorted(maps.Keys(c.logged)) {
				m.Members = append(m.Members, wire.Member{Node: id, Addr: c.logged[id]})
			}
			d.append(recordOf(wire.KindLearn, 1, 1, 1, 0, parsed(wire.NewMembersAccept(&m).Bytes()[wire.AcceptHeadroom:])))
		}
		d.Members = c.saved
		d.must(d.SavePeers())
		for range 20 { // the members are visited in random order
			d.Members = addrs{1: "", 2: "given", 3: ""}
			if complete := d.FillAddrs(); complete != c.complete || !maps.Equal(d.Members, c.want) {
				t.Fatalf("%s: %v, complete: %v", name, d.Members, complete)
			}
		}
	}
}

// TestDamagedPeersAreIgnored checks that a damaged address does not pass for that of a removed node, which is empty.
func TestDamagedPeersAreIgnored(t *testing.T) {
	d := twoGroups(t)
	d.mem.WriteFile(filepath.Join(d.Dir, peersFile), []byte(`{"1":"a","2":"b","3":5}`))
	if d.FillAddrs() {
		t.Errorf("the addresses are complete: %v", d.Members)
	}
}
