package diskkv

import (
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// scrubName is the file in an instance's directory that holds the position of the scrub. It is only a hint, so it is never
// synced, and ignored unless it is intact.
//
//	version u8 | length of the position u8 | position, padded to valuePositionBytes | CRC32C u32
const (
	scrubName    = "scrub"
	scrubVersion = 1
	scrubSumAt   = 2 + valuePositionBytes
)

// shortScrubBytes is the size of a store whose scrub ends so soon that it needs no file.
const shortScrubBytes = 8 * checkBytes

// SaveScrub implements upkeep.Scrubbed.
func (d *database) SaveScrub(position []byte) {
	d.call(func() {
		if d.values.listedBytes()+d.db.Metrics().Total().Size <= shortScrubBytes {
			return
		}
		p := make([]byte, scrubSumAt)
		p[0] = scrubVersion
		p[1] = byte(copy(p[2:], position))
		// A file of d.fs would wait for space on a full disk.
		if f, err := fileutil.OpenAsOwner(filepath.Join(d.path, scrubName), os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
			_, _ = f.WriteAt(le.AppendUint32(p, crc32.Checksum(p, wire.Castagnoli)), 0)
			_ = f.Close()
		}
	})
}

// SavedScrub implements upkeep.Scrubbed.
func (d *database) SavedScrub() (position []byte) {
	d.call(func() {
		p, _ := readStart(d.fs, filepath.Join(d.path, scrubName), scrubSumAt+sumBytes)
		position = decodeScrub(p)
	})
	if len(position) != valuePositionBytes {
		return position
	}
	// Another file may have taken the number, and the checksum so far would make it look damaged.
	number := le.Uint64(position)
	want := decodeExtent(position[8+extentBytes:])
	if !slices.ContainsFunc(d.values.copyListed(), func(f valueFile) bool { return f.number == number && f.extent == want }) {
		return valuePosition(number, extent{}, extent{})
	}
	return position
}

func decodeScrub(p []byte) (position []byte) {
	if len(p) != scrubSumAt+sumBytes || crc32.Checksum(p[:scrubSumAt], wire.Castagnoli) != le.Uint32(p[scrubSumAt:]) {
		return nil
	}
	if p[0] != scrubVersion || p[1] == 0 || p[1] > valuePositionBytes {
		return nil
	}
	return p[2:][:p[1]]
}
