package identity

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// Setting is an index into a Descriptor.
type Setting int

const (
	Members      Setting = iota // the IDs of the initial members, as in "1,2,3"
	Mode                        // paxos.Mode
	Quorums                     // paxos.Quorums
	Auxiliary                   // the IDs of the auxiliary nodes, or "none"
	Groups                      // the number of groups
	Lease                       // the lease duration
	StateMachine                // the state machine's name
	Origin                      // a digest of the backup or recovered data that the cluster started from, or NoOrigin
	Learn                       // paxos.Learn
	settings
)

// NoOrigin is the origin of a cluster that was bootstrapped without data.
const NoOrigin = "none"

// about holds each setting's key in the file and the handshake, its name in messages, and where it is set.
var about = [settings]struct{ key, name, source string }{
	Members:      {"initial_members", "initial members", "--peers and --join (Config.Members, Config.Join)"},
	Mode:         {"mode", "mode", "--mode (Config.Mode)"},
	Quorums:      {"quorums", "quorums", "--quorum (Config.Quorums)"},
	Auxiliary:    {"auxiliary", "auxiliary nodes", "--auxiliary (Config.Auxiliary)"},
	Groups:       {"groups", "groups", "--groups (Config.Groups)"},
	Lease:        {"lease", "lease", "--lease (Config.Lease)"},
	StateMachine: {"state_machine", "state machine", "--sm (Config.StateMachineName)"},
	Origin:       {"origin", "origin", ""},
	Learn:        {"learn", "learners", "--learn (Config.Learn)"},
}

// Key returns the setting's name in files, JSON and the handshake.
func (s Setting) Key() string { return about[s].key }

func (s Setting) String() string { return about[s].name }

// Source names the flag and the field that set s.
func (s Setting) Source() string { return about[s].source }

// Descriptor holds the settings on which all nodes of a cluster must agree, as text. An empty value is unknown, and
// matches every other value. The cluster UUID belongs with them, but is chosen later and stored in the identity file.
type Descriptor [settings]string

// Differs returns the first setting in which d and other disagree.
func (d Descriptor) Differs(other Descriptor) (Setting, bool) {
	d.Fill(other, Members)
	other.Fill(d, Members)
	d, other = d.Normal(), other.Normal()
	for s := range settings {
		if d[s] != other[s] && d[s] != "" && other[s] != "" {
			return s, true
		}
	}
	return 0, false
}

// differsFromNew is like Differs for two nodes of which at least one has no data. Their state machines must then have
// exactly the same name, even an empty one. Only nodes with data may disagree on that, so that a rolling restart can give a
// cluster a name. An auxiliary node runs no state machine.
func (d Descriptor) differsFromNew(other Descriptor, a, b wire.NodeID) (Setting, bool) {
	if s, differs := d.Differs(other); differs || d.isAuxiliary(a) || d.isAuxiliary(b) {
		return s, differs
	}
	return StateMachine, d[StateMachine] != other[StateMachine]
}

func (d Descriptor) isAuxiliary(id wire.NodeID) bool {
	return slices.Contains(strings.Split(d[Auxiliary], ","), fmt.Sprint(uint32(id)))
}

// Fill copies the given settings from other, unless d already has them.
func (d *Descriptor) Fill(other Descriptor, which ...Setting) {
	for _, s := range which {
		if d[s] == "" {
			d[s] = other[s]
		}
	}
}

// Majority is the value of Quorums for the default sizes.
const Majority = "majority"

// Normal returns d with explicit quorum sizes replaced by Majority, if they equal a majority of the initial members. It
// changes nothing while the initial members are unknown, as they are at first on a joining node.
func (d Descriptor) Normal() Descriptor {
	n := strings.Count(d[Members], ",") + 1
	if d[Members] != "" && d[Quorums] == fmt.Sprintf("p1=%d,p2=%[1]d", n/2+1) {
		d[Quorums] = Majority
	}
	return d
}

// Stored is the content of the descriptor file, which is human-readable text:
//
//	paxbench-descriptor 3
//	initial_members 1,2,3
//	mode multi
//	quorums majority
//	auxiliary none
//	groups 1
//	lease 0s
//	state_machine kv
//	origin 52fd6cb1e7a2084f
//	learn one
//	restored yes
//	level 3
//	state_machine_version 1
//	crc32c 1a2b3c4d
//
// Unknown and false values are left out. While the level is 0, the file has version 1 and no learners, and without a state
// machine version it has version 2, so that the release which wrote the directory can still read it.
type Stored struct {
	Descriptor
	Restored bool // this directory was created from the data that Origin describes
	Level    int  // see level.go
	Version  int  // of the state machine; see level.go

	// Releases up to v0.9.0 wrote these lines. They are kept only so that the file encodes to the same text again.
	required, settled bool
}

const (
	descriptorFile    = "descriptor"
	descriptorVersion = 3
	restoredKey       = "restored"
	requiredKey       = "required"
	settledKey        = "settled"
)

// yes encodes a boolean for the descriptor file. It returns "" for false, so that the key is left out.
func yes(on bool) string {
	if on {
		return "yes"
	}
	return ""
}

func (d Descriptor) details() (text transport.Details) {
	for s := range settings {
		text = text.With(s.Key(), d[s])
	}
	return text
}

func descriptorOf(text transport.Details) (d Descriptor) {
	for s := range settings {
		d[s] = text.Get(s.Key())
	}
	return d
}

func (s Stored) encode() []byte {
	version := descriptorVersion
	if s.levels() == (Levels{}) {
		version, s.Descriptor[Learn] = 1, ""
	} else if s.Version == 0 {
		version = 2
	}
	p := fmt.Appendf(nil, "paxbench-descriptor %d\n%s", version,
		s.details().With(restoredKey, yes(s.Restored)).With(requiredKey, yes(s.required)).With(levelKey, number(s.Level)).
			With(versionKey, number(s.Version)).With(settledKey, yes(s.settled)))
	return fmt.Appendf(p, "crc32c %08x\n", crc32.Checksum(p, wire.Castagnoli))
}

// Write durably replaces the descriptor file of a data directory.
func (s Stored) Write(fsys vfs.FS, dir string) error {
	file := filepath.Join(dir, descriptorFile)
	if err := vfs.ReplaceSmall(fsys, file, s.encode()); err != nil {
		return fmt.Errorf("engine: write %s: %w", file, err)
	}
	return nil
}

// ReadDescriptor reads the descriptor file of a data directory. It returns the zero value if there is none.
func ReadDescriptor(fsys vfs.FS, dir string) (Stored, error) {
	file := filepath.Join(dir, descriptorFile)
	p, err := vfs.ReadSmall(fsys, file, recordMax)
	if errors.Is(err, fs.ErrNotExist) {
		return Stored{}, nil
	}
	if err != nil {
		return Stored{}, fmt.Errorf("engine: %s: %w", file, err)
	}
	version := 0
	if n, _ := fmt.Sscanf(string(p), "paxbench-descriptor %d\n", &version); n == 1 && version > descriptorVersion {
		return Stored{}, fmt.Errorf("engine: %s: %w: format version %d, this build reads version %d. "+
			"Nothing is wrong with it: run the build that wrote it", file, ErrVersion, version, descriptorVersion)
	}
	text := transport.Details(p)
	s := Stored{Descriptor: descriptorOf(text), Restored: text.Get(restoredKey) != "",
		required: text.Get(requiredKey) != "", settled: text.Get(settledKey) != ""}.withLevels(reachedIn(text))
	// Only a node can check the version, because a tool does not know the state machine.
	if err := (Levels{Level: Level}).Check(Levels{Level: s.Level}); err != nil {
		return Stored{}, fmt.Errorf("engine: %s: %w: %w", file, ErrVersion, err)
	}
	// The encoding is canonical, so a file that does not re-encode to the same text is corrupt.
	if string(s.encode()) != string(p) {
		return Stored{}, fmt.Errorf("engine: %s is damaged: remove it, and start the node with its usual settings", file)
	}
	return s, nil
}
