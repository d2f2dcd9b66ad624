package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// ConfirmedFile is the file in the data directory that holds what the comparisons of the replicas have shown. It has two lines:
//
//	confirmed 1 <CRC-32C of the second line, in hexadecimal>
//	<JSON array of Confirmed>
const ConfirmedFile = "confirmed"

const confirmedBytesMax = 1 << 20

// Confirmed is a group's entry in ConfirmedFile.
type Confirmed struct {
	Group wire.GroupID `json:"group"`

	// These describe the last hash that a majority had too; see adminapi.Sample. Slot is 0 if there is none.
	Slot    wire.Slot `json:"slot"`
	Hash    uint64    `json:"hash"`
	Results bool      `json:"results,omitempty"`
	Log     uint32    `json:"log"`

	// Diverged is the slot at which a voter had another state, unless a majority has confirmed this replica since.
	Diverged wire.Slot `json:"diverged,omitempty"`
}

// ReadConfirmed returns the entries of the file in dir, or none if it does not exist.
func ReadConfirmed(fsys vfs.FS, dir string) (all []Confirmed, err error) {
	path := filepath.Join(dir, ConfirmedFile)
	text, err := vfs.ReadSmall(fsys, path, confirmedBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	header, line, _ := bytes.Cut(bytes.TrimSpace(text), []byte("\n"))
	if string(header) != confirmedHeader(line) || json.Unmarshal(line, &all) != nil {
		return nil, fmt.Errorf("%s is damaged", path)
	}
	return all, nil
}

// WriteConfirmed replaces the file in dir.
func WriteConfirmed(fsys vfs.FS, dir string, all []Confirmed) error {
	line, _ := json.Marshal(all) // numbers cannot fail
	return vfs.ReplaceSmall(fsys, filepath.Join(dir, ConfirmedFile), fmt.Appendf(nil, "%s\n%s\n", confirmedHeader(line), line))
}

func confirmedHeader(line []byte) string {
	return fmt.Sprintf("confirmed 1 %08x", crc32.Checksum(line, wire.Castagnoli))
}
