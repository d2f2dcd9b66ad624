package apply

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// A snapshot starts with the group's configurations, followed by the session table and the state machine's data. The
// first section has this little-endian layout, where length counts the bytes after it:
//
//	version u32 | length u32 | [cluster UUID u64] | [state machine version u32] | count u32 | memberships (wire.AppendMembership)
//
// The versions differ as follows:
//
//   - Version 1 had no configurations. It started with the session table, whose first word is the table's own version.
//   - Version 2 has no UUID field, and is used until the cluster UUID is confirmed.
//   - Version 3 adds the UUID. Builds that predate cluster UUIDs cannot read it. That is safe, because such builds
//     cannot be members once the UUID is confirmed.
//   - Version 4 is used when there are read replicas. It always has the UUID field, which is 0 until the UUID is
//     confirmed.
//   - Version 5 is like 4, and adds the state machine version. It is used if that is not 0.
//   - Version 6 is like 5, and is used when a membership lists unused IDs.
const (
	membersPlain     = 2
	membersUUID      = 3
	membersReplicas  = 4
	membersVersioned = 5
	membersUnused    = 6
	membersBytesMax  = 64 * wire.MembershipBytesMax
)

var errMembersSection = errors.New("engine: malformed configurations in a snapshot")

// ErrSnapshotVersion is returned for a snapshot whose layout this build cannot read.
var ErrSnapshotVersion = fmt.Errorf("engine: snapshot %w", snapshot.ErrVersion)

// AppendMembers appends the first section of a snapshot to dst.
func AppendMembers(dst []byte, h paxos.Memberships, f UUID, machineVersion int) []byte {
	version := uint32(membersPlain)
	if f.Confirmed {
		version = membersUUID
	} else {
		f.Number = 0
	}
	if slices.ContainsFunc(h, func(m wire.Membership) bool { return len(m.ReadReplicas) > 0 }) {
		version = membersReplicas
	}
	if machineVersion != 0 {
		version = membersVersioned
	}
	if slices.ContainsFunc(h, func(m wire.Membership) bool { return len(m.Unused) > 0 }) {
		version = membersUnused
	}
	dst = binary.LittleEndian.AppendUint32(dst, version)
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	if version != membersPlain {
		dst = binary.LittleEndian.AppendUint64(dst, f.Number)
	}
	if version >= membersVersioned {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(machineVersion))
	}
	dst = append(dst, byte(len(h)), byte(len(h)>>8), 0, 0)
	for i := range h {
		dst = wire.AppendMembership(dst, &h[i])
	}
	binary.LittleEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

// ReadMembers decodes the section written by AppendMembers and reads nothing beyond it.
func ReadMembers(src io.Reader) (m paxos.Memberships, f UUID, machineVersion int, err error) {
	var h [8]byte
	if _, err := io.ReadFull(src, h[:]); err != nil {
		return nil, f, 0, fmt.Errorf("%w: %w", errMembersSection, err)
	}
	version, n := binary.LittleEndian.Uint32(h[:]), binary.LittleEndian.Uint32(h[4:])
	if version < membersPlain || version > membersUnused {
		return nil, f, 0, fmt.Errorf("%w: its layout is %d, this build reads %d to %d: run the build that wrote it",
			ErrSnapshotVersion, version, membersPlain, membersUnused)
	}
	if n > membersBytesMax {
		return nil, f, 0, fmt.Errorf("%w: %d bytes", errMembersSection, n)
	}
	p := make([]byte, n)
	if _, err := io.ReadFull(src, p); err != nil {
		return nil, f, 0, fmt.Errorf("%w: %w", errMembersSection, err)
	}
	if version != membersPlain {
		if len(p) < 8 {
			return nil, f, 0, errMembersSection
		}
		f.Number = binary.LittleEndian.Uint64(p)
		f.Confirmed = f.Number != 0
		p = p[8:]
	}
	if version >= membersVersioned {
		if len(p) < 4 {
			return nil, f, 0, errMembersSection
		}
		machineVersion, p = int(binary.LittleEndian.Uint32(p)), p[4:]
	}
	m, err = parseMembers(p)
	return m, f, machineVersion, err
}

func parseMembers(p []byte) (h paxos.Memberships, err error) {
	if len(p) < 4 {
		return nil, errMembersSection
	}
	count := int(p[0]) | int(p[1])<<8
	for p = p[4:]; len(p) > 0; {
		m, n, err := wire.ParseMembership(p)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errMembersSection, err)
		}
		if len(h) > 0 && (m.Slot <= h[len(h)-1].Slot || m.From <= h[len(h)-1].From) {
			return nil, fmt.Errorf("%w: %v after %v", errMembersSection, m, h[len(h)-1])
		}
		h = append(h, m)
		p = p[n:]
	}
	if len(h) == 0 || len(h) != count {
		return nil, fmt.Errorf("%w: %d of %d", errMembersSection, len(h), count)
	}
	return h, nil
}
