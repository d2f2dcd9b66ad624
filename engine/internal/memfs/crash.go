package memfs

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// Loss selects which unsynced changes survive a simulated power loss.
type Loss int

// These are the kinds of power loss. Synced data survives all of them.
const (
	LoseAll      Loss = iota // no unsynced change survives
	LoseNone                 // all changes survive
	KeepPrefix               // a random prefix of the changes survives, and the last write may be partial
	KeepSectors              // random sectors of each write survive, and a prefix of the directory changes
	KeepGarbage              // like KeepSectors, but a sector that was being changed may hold garbage
	KeepNames                // names and sizes survive but contents do not, so files grow with zeros
	KeepContents             // contents survive but directory changes do not
	lossEnd
)

// Losses returns every kind of power loss.
func Losses() []Loss {
	var all []Loss
	for l := range lossEnd {
		all = append(all, l)
	}
	return all
}

func (l Loss) String() string {
	names := []string{"LoseAll", "LoseNone", "KeepPrefix", "KeepSectors", "KeepGarbage", "KeepNames", "KeepContents"}
	if l < 0 || int(l) >= len(names) {
		return fmt.Sprintf("Loss(%d)", int(l))
	}
	return names[l]
}

// Reboot simulates a process crash while the machine keeps running. The live image is unchanged, and unsynced changes
// remain unsynced. Open handles and locks become invalid, and the crash point and hook are cleared.
func (m *FS) Reboot() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reset()
}

func (m *FS) reset() {
	m.epoch++
	m.locks = map[string]bool{}
	m.ops, m.crashAt, m.hook = 0, 0, nil
}

// PowerLoss simulates a machine crash. loss and seed select the unsynced changes that survive, and the resulting
// durable image replaces the live image. Open handles and locks become invalid, and the crash point and hook are
// cleared.
func (m *FS) PowerLoss(loss Loss, seed uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	rng := rand.New(rand.NewPCG(seed, uint64(loss)))
	changes := m.journal
	m.journal = nil
	switch loss {
	case LoseAll:
	case LoseNone:
		for i := range changes {
			changes[i].apply(m.durable)
		}
	case KeepPrefix:
		m.keepPrefix(changes, rng)
	case KeepSectors, KeepGarbage:
		m.keepSectors(changes, rng, loss == KeepGarbage)
	case KeepNames, KeepContents:
		m.keepOneKind(changes, loss == KeepNames)
	default:
		panic(fmt.Sprintf("BUG: vfs: unknown loss %d", int(loss)))
	}
	m.live = map[string]*inode{}
	for name, n := range m.durable {
		m.live[name] = n
		n.live, n.liveShared, n.durableShared = n.durable, true, true
	}
	m.reset()
}

// keepOneKind applies only the directory changes and file sizes if names is true, and only the file contents otherwise.
func (m *FS) keepOneKind(changes []change, names bool) {
	for i := range changes {
		c := &changes[i]
		switch grows := c.node != nil && c.data == nil; {
		case grows || names == (c.node == nil):
			c.apply(m.durable)
		case names:
			if size := int64(len(c.node.durable)); c.off+int64(len(c.data)) > size {
				c.node.persist(make([]byte, c.off+int64(len(c.data))-size), size)
			}
		}
	}
}

func (m *FS) keepPrefix(changes []change, rng *rand.Rand) {
	keep := rng.IntN(len(changes) + 1)
	for i := range changes[:keep] {
		changes[i].apply(m.durable)
	}
	if keep == len(changes) || changes[keep].data == nil {
		return
	}
	c := changes[keep]
	c.data = c.data[:rng.IntN(len(c.data)/vfs.SectorSize+1)*vfs.SectorSize]
	c.apply(m.durable)
}

func (m *FS) keepSectors(changes []change, rng *rand.Rand, garbage bool) {
	names := 0
	for i := range changes {
		if changes[i].node == nil {
			names++
		}
	}
	names = rng.IntN(names + 1)
	for i := range changes {
		c := &changes[i]
		switch {
		case c.node == nil:
			if names > 0 {
				c.apply(m.durable)
			}
			names--
		case c.data == nil:
			if rng.IntN(2) == 0 { // a preallocation survives completely or not at all
				c.apply(m.durable)
			}
		default:
			c.keepSectors(rng, garbage)
		}
	}
}

// keepSectors applies a random subset of a write's sectors to the durable image. Sector boundaries are relative to the
// start of the file, so the write need not be aligned.
func (c *change) keepSectors(rng *rand.Rand, garbage bool) {
	for from := c.off; from < c.off+int64(len(c.data)); {
		to := min(from/vfs.SectorSize*vfs.SectorSize+vfs.SectorSize, c.off+int64(len(c.data)))
		part := c.data[from-c.off : to-c.off]
		switch roll := rng.IntN(8); {
		case roll < 4:
			c.node.persist(part, from)
		case roll == 4 && garbage && !c.holds(part, from):
			junk := make([]byte, len(part))
			for i := range junk {
				junk[i] = byte(rng.Uint32())
			}
			c.node.persist(junk, from)
		}
		from = to
	}
}

// holds reports whether the durable image already has these bytes at off. The model assumes that rewriting a sector
// with identical content cannot damage it.
func (c *change) holds(part []byte, off int64) bool {
	d := c.node.durable
	return int64(len(d)) >= off+int64(len(part)) && string(d[off:off+int64(len(part))]) == string(part)
}

// WriteFile durably sets the content of the named file, creating its directory if necessary. It is meant for test
// setup, so it bypasses the hook and does not count as an operation.
func (m *FS) WriteFile(name string, data []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	m.dirs[filepath.Dir(name)] = true
	n := m.newInode()
	n.live, n.durable = append([]byte(nil), data...), append([]byte(nil), data...)
	m.live[name], m.durable[name] = n, n
}

// Clone returns an independent copy of the file system, including its unsynced changes. Open handles, locks, the crash
// point and the hook are not copied.
func (m *FS) Clone() *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := New()
	c.history = m.history
	copies := map[*inode]*inode{nil: nil}
	dup := func(n *inode) *inode {
		if d, ok := copies[n]; ok {
			return d
		}
		n.liveShared, n.durableShared = true, true
		d := &inode{live: n.live, durable: n.durable, liveShared: true, durableShared: true,
			before: maps.Clone(n.before), bad: maps.Clone(n.bad)}
		copies[n] = d
		return d
	}
	for name, n := range m.live {
		c.live[name] = dup(n)
	}
	for name, n := range m.durable {
		c.durable[name] = dup(n)
	}
	maps.Copy(c.dirs, m.dirs)
	for i := range m.journal {
		m.journal[i].shared = true
		ch := m.journal[i]
		ch.node, ch.target = dup(ch.node), dup(ch.target)
		c.journal = append(c.journal, ch)
	}
	return c
}
