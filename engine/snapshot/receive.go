package snapshot

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// ReceiverConfig configures a Receiver.
type ReceiverConfig struct {
	FS      FS     // nil means the operating system's file system
	Dir     string // the directory for the group's snapshots; it must exist
	Cluster wire.ClusterID
	Group   wire.GroupID
	Have    wire.Slot // slot of the newest snapshot on disk; chunks at or below it are not stored
	// TotalMax is the largest file size, in bytes, that the receiver accepts. The default is 1 TiB. The limit protects
	// the disk from an absurd announced size. Memory use never depends on the size.
	TotalMax uint64
}

// Receiver assembles a snapshot file from chunks. It tolerates lost, duplicated, reordered and stale chunks, and
// resumes an interrupted transfer, even after a restart. Chunks are collected in a part file, which gets its final name
// only after it is complete, verified and synced.
//
// Its methods do disk I/O, so do not call them from a goroutine that must not block. A Receiver is not safe for
// concurrent use.
type Receiver struct {
	c  ReceiverConfig
	fs FS

	// These fields describe the transfer in progress. f is nil if there is none.
	slot   wire.Slot
	total  uint64
	path   string
	f      FileHandle
	have   uint64 // Invariant: all bytes below this offset have been written to f, and have <= total.
	synced uint64

	// named is a complete file that has been renamed, but whose directory sync is still pending because the directory
	// could not be opened. It is nil if there is none.
	named *File
}

// Ack is the reply to a chunk. It tells the sender that the receiver has every byte below Offset. The caller sends it
// unless Ignored is set.
type Ack struct {
	Slot    wire.Slot
	Total   uint64
	Offset  uint64
	Ignored bool // do not reply, for example because the chunk belongs to an older snapshot

	// Installed is set only once per transfer, for the chunk that completed the file. The caller restores its state
	// from the file and then closes it.
	Installed *File
}

// NewReceiver returns an idle Receiver. It does no I/O.
func NewReceiver(c ReceiverConfig) *Receiver {
	c.TotalMax = cmp.Or(c.TotalMax, 1<<40)
	return &Receiver{c: c, fs: orOS(c.FS)}
}

// Chunk stores data at the given offset of the snapshot for slot, whose file is total bytes long. When a chunk
// completes the file, Chunk verifies, syncs and installs the file.
//
// The Ack is valid even if there is an error: the transfer continues or restarts from Ack.Offset. An *Error that wraps
// errDamaged, errCut, errForeign or errStale means that the received data was refused and discarded. All other errors
// come from the local file system.
func (r *Receiver) Chunk(slot wire.Slot, total, offset uint64, data []byte) (Ack, error) {
	if slot <= r.c.Have {
		return Ack{Slot: slot, Total: total, Offset: total}, nil // already installed, so the sender can stop
	}
	if r.named != nil {
		ack, err := r.syncName()
		switch {
		case slot > ack.Slot:
			ack.Offset = 0
		case slot < ack.Slot:
			ack.Offset = total
		}
		ack.Slot, ack.Total = slot, total
		return ack, err
	}
	if r.f != nil && slot < r.slot && r.have >= headerSize {
		// Ignore older snapshots, but only once the current transfer's header has been checked.
		return Ack{Ignored: true}, nil
	}
	if total > r.c.TotalMax || total < headerSize+trailerSize || offset > total || uint64(len(data)) > total-offset {
		return Ack{Ignored: true}, &Error{File: r.name(slot), Err: errCut,
			Detail: fmt.Sprintf("invalid chunk: %d bytes at offset %d of a %d-byte file (size limit %d)", len(data),
				offset, total, r.c.TotalMax)}
	}
	if r.f == nil || slot != r.slot || total != r.total {
		// A different sender may have its own file for the same slot. Only the first chunk of that file replaces the
		// current transfer, so that a late chunk from an abandoned transfer cannot discard our progress.
		if r.f != nil && slot == r.slot && offset != 0 {
			return Ack{Slot: slot, Total: total, Offset: 0}, nil
		}
		if err := r.begin(slot, total); err != nil {
			return Ack{Slot: slot, Total: total, Offset: 0}, err
		}
	}
	if err := r.write(offset, data); err != nil {
		r.drop()
		return Ack{Slot: slot, Total: total, Offset: 0}, err
	}
	ack := Ack{Slot: slot, Total: total, Offset: r.have}
	if r.have < r.total {
		return ack, nil
	}
	if err := r.finish(); err != nil {
		r.drop()
		ack.Offset = 0
		return ack, err
	}
	return r.syncName()
}

// syncName syncs the directory to make the complete file's name durable. If the process is out of file descriptors, the
// file is not reported as installed yet, and the next chunk retries the sync.
func (r *Receiver) syncName() (Ack, error) {
	f := r.named
	ack := Ack{Slot: f.Meta.Slot, Total: uint64(f.Size), Offset: uint64(f.Size)}
	err := syncName(r.fs, r.c.Dir)
	if fileutil.ShortageOf(err) == fileutil.FilesExhausted {
		ack.Ignored = true
		return ack, err
	}
	r.named = nil
	if err != nil {
		_ = f.Close()
		ack.Offset = 0
		return ack, err
	}
	r.c.Have, ack.Installed = f.Meta.Slot, f
	return ack, nil
}

// Progress returns the slot of the transfer in progress, the number of bytes received, and the total size. It returns
// zeros if there is no transfer.
func (r *Receiver) Progress() (slot wire.Slot, have, total uint64) {
	if r.f == nil {
		return 0, 0, 0
	}
	return r.slot, r.have, r.total
}

// SetHave tells the receiver that this node has written its own snapshot at slot. A transfer at or below that slot is
// dropped.
func (r *Receiver) SetHave(slot wire.Slot) {
	r.c.Have = max(r.c.Have, slot)
	if r.f != nil && r.slot <= r.c.Have {
		r.drop()
	}
	if r.named != nil && r.named.Meta.Slot <= r.c.Have {
		r.forget()
	}
}

// forget stops tracking the complete file whose directory sync is pending. The file stays on disk, since it is valid.
func (r *Receiver) forget() {
	_ = r.named.Close()
	r.named = nil
}

// Abandon discards the transfer in progress. Call it when the sender is gone, so that the receiver accepts another
// snapshot, even an older one.
func (r *Receiver) Abandon() {
	if r.f != nil {
		r.drop()
	}
}

// Close stops the transfer in progress and keeps the part file so that a later Receiver can resume it. If the part file
// cannot be synced, Close removes it instead. After a failed sync the kernel may keep serving bytes that will never
// reach the disk, and the final sync of the complete file would succeed without writing them.
func (r *Receiver) Close() error {
	if r.named != nil {
		r.forget()
	}
	if r.f == nil {
		return nil
	}
	err := r.f.Sync()
	if err != nil && !plant.Is(plant.PartKeptUnsynced) {
		r.drop()
		return fmt.Errorf("snapshot: sync part: %w", err)
	}
	err = cmp.Or(err, r.f.Close())
	r.f = nil
	return err
}

func (r *Receiver) name(slot wire.Slot) string {
	return filepath.Join(r.c.Dir, Name(r.c.Group, slot))
}

// begin opens the part file for a transfer. It resumes from any data that an earlier Receiver left in the file.
func (r *Receiver) begin(slot wire.Slot, total uint64) error {
	r.Abandon()
	path := filepath.Join(r.c.Dir, partName(r.c.Group, slot, total))
	f, err := r.fs.OpenPart(path)
	if err != nil {
		return fmt.Errorf("snapshot: open part: %w", err)
	}
	size, err := f.Size()
	if err != nil {
		_ = f.Close()
		return fmt.Errorf("snapshot: open part: %w", err)
	}
	r.slot, r.total, r.path, r.f = slot, total, path, f
	// Always receive at least the last chunk again, because its arrival triggers verification.
	r.have = min(uint64(max(size, 0)), total-1)
	r.synced = 0
	if r.have < headerSize {
		r.have = 0
		return nil
	}
	if err := r.checkHeader(); err != nil {
		r.have = 0 // the existing data is invalid, so overwrite it
	}
	return nil
}

// write appends the bytes of a chunk that the part file does not have yet. It checks the snapshot header as soon as the
// header is complete.
func (r *Receiver) write(offset uint64, data []byte) error {
	if offset > r.have || offset+uint64(len(data)) <= r.have {
		return nil // the chunk is a duplicate, or an earlier chunk is missing
	}
	p := data[r.have-offset:]
	if _, err := r.f.WriteAt(p, int64(r.have)); err != nil {
		return fmt.Errorf("snapshot: write part: %w", err)
	}
	before := r.have
	r.have += uint64(len(p))
	if before < headerSize && r.have >= headerSize {
		if err := r.checkHeader(); err != nil {
			return err
		}
	}
	if r.have-r.synced >= syncBytes {
		if err := r.f.Sync(); err != nil {
			return fmt.Errorf("snapshot: sync part: %w", err)
		}
		r.synced = r.have
	}
	return nil
}

// checkHeader validates the part file's header, so that a wrong snapshot is refused early in the transfer.
func (r *Receiver) checkHeader() error {
	var b [headerSize]byte
	if err := readFull(r.f, b[:], 0); err != nil {
		return at(r.path, err)
	}
	m, err := parseHeader(b[:])
	if err != nil {
		return at(r.path, err)
	}
	return r.checkMeta(m)
}

func (r *Receiver) checkMeta(m Meta) error {
	if m.Cluster != r.c.Cluster || m.Group != r.c.Group {
		return &Error{File: r.path, Err: errForeign,
			Detail: fmt.Sprintf("got cluster %d group %d, want cluster %d group %d",
				m.Cluster, m.Group, r.c.Cluster, r.c.Group)}
	}
	if m.Slot != r.slot {
		return &Error{File: r.path, Err: errStale, Detail: fmt.Sprintf("slot %d, announced as %d", m.Slot, r.slot)}
	}
	return nil
}

// finish verifies and syncs the complete part file, and renames it to its final name.
func (r *Receiver) finish() error {
	v, err := verify(r.f)
	if err != nil {
		return at(r.path, err)
	}
	if err := r.checkMeta(v.Meta); err != nil {
		return err
	}
	if uint64(v.Size) != r.total {
		return &Error{File: r.path, Err: errCut, Detail: fmt.Sprintf("%d bytes, announced as %d", v.Size, r.total)}
	}
	if err := r.f.Sync(); err != nil {
		return fmt.Errorf("snapshot: sync part: %w", err)
	}
	v.Path, v.fs = r.name(r.slot), r.fs
	if err := r.fs.Rename(r.path, v.Path); err != nil {
		return fmt.Errorf("snapshot: rename: %w", err)
	}
	v.open, r.f = r.f, nil
	r.named = v
	return nil
}

// drop discards the transfer in progress and removes its part file.
func (r *Receiver) drop() {
	if r.f != nil {
		_ = r.f.Close()
		r.f = nil
	}
	_ = r.fs.Remove(r.path) // best effort: a leftover file is overwritten later, or removed by Clean
}
