package memfs

import (
	"path/filepath"
	"syscall"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// This file simulates damage to data that was already durable. Each fault changes both the live and the durable image,
// so it is visible immediately and survives a crash.
//
//	flipped bit          Corrupt
//	zeroed sector        SetSector with zeros
//	lost write           SetSector with the result of SectorBefore
//	misdirected write    SetSector with the result of Sector for another offset, file or disk
//	unreadable sector    Unreadable

// Corrupt simulates bit rot by replacing a file's content with the result of fn, which may also change its length.
func (m *FS) Corrupt(name string, fn func(p []byte) []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.corrupt(name, fn)
}

func (m *FS) corrupt(name string, fn func(p []byte) []byte) {
	n := m.at(name)
	n.live = fn(append([]byte(nil), n.live...))
	n.durable = n.live
	n.liveShared, n.durableShared = true, true
}

// at returns the inode of the named file. It panics if the file does not exist.
func (m *FS) at(name string) *inode {
	n := m.live[filepath.Clean(name)]
	if n == nil {
		panic("BUG: vfs: fault injected into a nonexistent file: " + name)
	}
	return n
}

// KeepHistory makes files that are created from now on remember each sector's previous durable content, for
// SectorBefore. Clones inherit the setting.
func (m *FS) KeepHistory() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.history = true
}

// remember saves the durable content of the sectors that writing data at off is about to change.
func (n *inode) remember(data []byte, off int64) {
	if n.before == nil {
		return
	}
	end := off + int64(len(data))
	for s := off / vfs.SectorSize; s*vfs.SectorSize < end; s++ {
		from, to := max(s*vfs.SectorSize, off), min((s+1)*vfs.SectorSize, end)
		if old := sectorOf(n.durable, s); old != nil {
			from0 := from - s*vfs.SectorSize
			if string(old[from0:from0+to-from]) != string(data[from-off:to-off]) {
				n.before[s] = append([]byte(nil), old...)
			}
		}
	}
}

// sectorOf returns sector s of p without copying it, or nil if p does not contain the full sector.
func sectorOf(p []byte, s int64) []byte {
	if (s+1)*vfs.SectorSize > int64(len(p)) {
		return nil
	}
	return p[s*vfs.SectorSize : (s+1)*vfs.SectorSize]
}

// Sector returns a copy of sector s of the named file, counting from 0. It returns nil if the file does not contain the
// full sector.
func (m *FS) Sector(name string, s int64) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]byte(nil), sectorOf(m.at(name).durable, s)...)
}

// SectorBefore returns the durable content of sector s of the named file before its last change. It returns nil if the
// sector never changed, or if the file was created before KeepHistory was called. The history follows a file across
// renames.
func (m *FS) SectorBefore(name string, s int64) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]byte(nil), m.at(name).before[s]...)
}

// SetSector overwrites sector s of the named file with the first vfs.SectorSize bytes of p.
func (m *FS) SetSector(name string, s int64, p []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.corrupt(name, func(all []byte) []byte {
		copy(sectorOf(all, s), p[:vfs.SectorSize])
		return all
	})
}

// Unreadable makes reads of sector s of the named file fail with EIO until the sector is fully overwritten.
func (m *FS) Unreadable(name string, s int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.at(name)
	if n.bad == nil {
		n.bad = map[int64]bool{}
	}
	n.bad[s] = true
}

// Bad reports whether any file has an unreadable sector.
func (m *FS) Bad() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.live {
		if len(n.bad) > 0 {
			return true
		}
	}
	return false
}

// unreadable returns how many of the size bytes at off can be read, and EIO if a bad sector stops the read.
func (n *inode) unreadable(off int64, size int) (int, error) {
	if len(n.bad) == 0 {
		return size, nil
	}
	for s := off / vfs.SectorSize; s*vfs.SectorSize < off+int64(size); s++ {
		if n.bad[s] {
			return int(max(0, s*vfs.SectorSize-off)), syscall.EIO
		}
	}
	return size, nil
}
