package apply

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestMembersSection checks that a snapshot's configurations round-trip, and that truncated or corrupt ones are
// rejected.
func TestMembersSection(t *testing.T) {
	h := paxos.Memberships{
		{From: 1, Last: 3, Members: []wire.Member{{Node: 1, Addr: "a:1"}, {Node: 3}}},
		{Slot: 9, From: 20, Last: 4, Members: []wire.Member{{Node: 4, Addr: "b:2"}}},
	}
	enc := AppendMembers(nil, h, UUID{}, 0)
	got, _, _, err := ReadMembers(bytes.NewReader(enc))
	if err != nil || fmt.Sprint(got) != fmt.Sprint(h) {
		t.Fatalf("%v, %v", got, err)
	}
	for n := range enc {
		if _, _, _, err := ReadMembers(bytes.NewReader(enc[:n])); err == nil {
			t.Fatalf("read from %d of %d bytes", n, len(enc))
		}
	}
	for i, v := range map[int]byte{0: membersReplicas + 1, 4: enc[4] + 1, 7: 255, 8: 1, 9: 1} {
		bad := append(bytes.Clone(enc), 0, 0, 0)
		bad[i] = v
		if _, _, _, err := ReadMembers(bytes.NewReader(bad)); err == nil {
			t.Errorf("read with byte %d set to %d", i, v)
		}
	}
}

// TestSnapshotVersions checks that a snapshot with an older or newer layout is reported as a version mismatch.
// Reporting it as corrupt would send the operator looking for a bad disk.
func TestSnapshotVersions(t *testing.T) {
	// version 1 starts with a session table, here an empty one
	old := []byte{1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}
	if _, _, _, err := ReadMembers(bytes.NewReader(old)); !errors.Is(err, ErrSnapshotVersion) || !strings.Contains(err.Error(), "its layout is 1, this build reads 2 to 6") {
		t.Errorf("version 1: %v", err)
	}
	h := paxos.Memberships{{From: 1, Last: 1, Members: []wire.Member{{Node: 1, Addr: "a:1"}}}}
	now := AppendMembers(nil, h, UUID{}, 0)
	for v, between := range map[byte][]byte{now[4]: now[4:], 7: append([]byte{7, 0, 0, 0}, now[4:]...)} {
		// The two inputs are a section that lacks the version field and a section with the future version 7.
		if _, _, _, err := ReadMembers(bytes.NewReader(between)); !errors.Is(err, ErrSnapshotVersion) {
			t.Errorf("first word %d: %v", v, err)
		}
	}
	if _, err := session.Decode(bytes.NewReader(old), session.Limits{}); !errors.Is(err, session.ErrMalformed) {
		t.Errorf("session table of version 1: %v", err)
	}
}

// TestReadReplicasSection checks that read replicas round-trip through a snapshot, under a version that older builds
// reject.
func TestReadReplicasSection(t *testing.T) {
	h := paxos.Memberships{{Slot: 9, From: 20, Last: 4, Members: []wire.Member{{Node: 1, Addr: "a:1"}},
		ReadReplicas: []wire.Member{{Node: 4, Addr: "b:2"}}}}
	for _, f := range []UUID{{}, {wire.FoundingMin, true}} {
		enc := AppendMembers(nil, h, f, 0)
		if enc[0] != membersReplicas {
			t.Errorf("version %d", enc[0])
		}
		got, uuid, _, err := ReadMembers(strings.NewReader(string(enc)))
		if err != nil || fmt.Sprint(got) != fmt.Sprint(h) || uuid != f {
			t.Errorf("%v, %v, %v", got, uuid, err)
		}
	}
}

// The sample of layout 5 must keep its meaning, and must never be regenerated.
func TestVersionedSection(t *testing.T) {
	sample, err := os.ReadFile("testdata/layout5")
	if err != nil {
		t.Fatal(err)
	}
	h, uuid, version, err := ReadMembers(bytes.NewReader(sample))
	if err != nil || version != 7 || uuid != (UUID{wire.FoundingMin, true}) || !h[0].HasReadReplica(4) ||
		!bytes.Equal(AppendMembers(nil, h, uuid, version), sample) {
		t.Errorf("%v, %v, %v, %v", h, uuid, version, err)
	}
	short := append([]byte{membersVersioned, 0, 0, 0, 9, 0, 0, 0}, sample[8:]...)
	if _, _, _, err := ReadMembers(bytes.NewReader(short)); !errors.Is(err, errMembersSection) {
		t.Errorf("a section that ends within the version: %v", err)
	}
}

// The sample of layout 6 must keep its meaning, and must never be regenerated.
func TestUnusedIDsSection(t *testing.T) {
	sample, err := os.ReadFile("testdata/layout6")
	if err != nil {
		t.Fatal(err)
	}
	h, uuid, version, err := ReadMembers(bytes.NewReader(sample))
	if err != nil || h[0].Used(2) || h[0].Used(3) || !h[0].Removes(4) || !h[0].Has(5) ||
		!bytes.Equal(AppendMembers(nil, h, uuid, version), sample) {
		t.Errorf("%v, %v, %v, %v", h, uuid, version, err)
	}
}
