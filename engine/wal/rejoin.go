package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Rejoin replaces a lost or corrupt log with an empty one that is marked as having lost records (see Log.Suspect and
// Log.Lost). The node then restarts under its old ID, but does not vote until it has recovered its state from its
// peers. The why argument is the reason that Log.Suspect will return. c.Members is required. The old files are kept
// with the suffix .lost, and with a number before it if earlier ones exist. No node reads them.
//
// The order of the steps makes Rejoin crash-safe. First the mark (a file named "suspect") is made durable, so that it
// applies to any log opened later. Then the identity file is moved aside before the segments, so that a partial log is
// never mistaken for a complete one. The new identity file is written last. After an interrupted Rejoin, Open either
// refuses the directory or finds the mark, and Rejoin can be run again.
//
// Rejoin can fail with ErrInUse, an *IdentityError if the directory belongs to another node or cluster, a
// *VersionError, or a file system error.
func Rejoin(c Config, why string) error {
	c.Bootstrap = true // validate the configuration as for a new log
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	if err := c.FS.MkdirAll(c.Dir); err != nil {
		return fmt.Errorf("wal: make directory: %w", err)
	}
	lock, err := lockDir(&c)
	if err != nil {
		return err
	}
	err = rejoin(&c, why)
	return errors.Join(err, lock.Close())
}

func rejoin(c *Config, why string) error {
	if err := checkOwner(c); err != nil {
		return err
	}
	if !plant.Is(plant.RejoinVotes) {
		if err := writeSuspect(c.FS, c.Dir, suspectMark{why: why, lost: true}); err != nil {
			return err
		}
	}
	names, err := c.FS.List(c.Dir)
	if err != nil {
		return fmt.Errorf("wal: list: %w", err)
	}
	// The spares of an earlier Rejoin are large, and hold only records that a snapshot had replaced.
	for _, n := range names {
		if strings.HasPrefix(n, sparePrefix) && strings.HasSuffix(n, fileutil.AsideSuffix) {
			if err := c.FS.Remove(filepath.Join(c.Dir, n)); err != nil {
				return fmt.Errorf("wal: rejoin: remove an old spare: %w", err)
			}
		}
	}
	if err := moveAside(c, names, func(n string) bool { return n == identityName }); err != nil {
		return err
	}
	err = moveAside(c, names, func(n string) bool {
		_, segment := parseName(n, segmentPrefix)
		_, spare := parseName(n, sparePrefix)
		return segment || spare
	})
	if err != nil {
		return err
	}
	for _, n := range names {
		if strings.HasSuffix(n, tmpSuffix) && n != suspectName+tmpSuffix {
			if err := c.FS.Remove(filepath.Join(c.Dir, n)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("wal: rejoin: %w", err)
			}
		}
	}
	return makeLog(c, c.identity())
}

// checkOwner returns an error if the directory belongs to another node or cluster, which means that the operator passed
// the wrong arguments. It also refuses files of another format version.
func checkOwner(c *Config) error {
	owner, damage := inspectIdentity(c.FS, c.Dir)
	switch {
	case isVersion(damage):
		return damage
	case owner.Node != 0 && (owner.Cluster != c.Cluster || owner.Node != c.Node):
		return owner.check(c)
	}
	if _, err := InspectFS(c.FS, c.Dir, nil); isVersion(err) {
		return err
	}
	return checkVersions(c.FS, c.Dir)
}

// checkVersions returns a *VersionError if a segment in dir, or the file named "suspect", has an unsupported format
// version. It ignores all other problems. The check keeps this build from moving or replacing files that it does not
// understand.
func checkVersions(fsys FS, dir string) error {
	names, _ := fsys.List(dir) // an unreadable directory is not a version problem
	for _, n := range names {
		if _, ok := parseName(n, segmentPrefix); !ok {
			continue
		}
		name := filepath.Join(dir, n)
		p, err := vfs.ReadStart(fsys, name, segmentHeaderSize)
		if err != nil {
			continue
		}
		if _, err := decodeSegmentHeader(name, p); isVersion(err) {
			return err
		}
	}
	if _, err := readSuspect(fsys, dir); isVersion(err) {
		return err
	}
	return nil
}

// moveAside durably renames those of the directory's names that match.
func moveAside(c *Config, names []string, match func(string) bool) error {
	suffix := fileutil.NextAsideSuffix(names)
	for _, n := range names {
		if !match(n) {
			continue
		}
		path := filepath.Join(c.Dir, n)
		if err := c.FS.Rename(path, path+suffix); err != nil {
			return fmt.Errorf("wal: move aside: %w", err)
		}
	}
	if err := c.FS.SyncDir(c.Dir); err != nil {
		return fmt.Errorf("wal: sync directory %s: %w", c.Dir, err)
	}
	return nil
}

// makeLog creates an empty log. It writes the first segment and then the identity file. The log exists only once the
// identity file has been renamed into place.
func makeLog(c *Config, id Identity) error {
	rec := wire.MembersRecord(c.Cluster, c.Node, c.Members)
	defer rec.Frame.Release()
	h := segmentHeader{Cluster: c.Cluster, Node: c.Node, Members: c.Members, ID: 1, First: 1, Oldest: 1, Salt: c.Salt()}
	img := newImage(h, []wire.Record{rec}, c.FirstBytes, 0)
	tmp := filepath.Join(c.Dir, segmentName(1)+tmpSuffix)
	f, err := createZeroed(c.FS, tmp, img.header.Size)
	if err != nil {
		return fmt.Errorf("wal: bootstrap: %w", err)
	}
	defer f.Close()
	if err := img.writeTo(f); err != nil {
		return fmt.Errorf("wal: bootstrap: %w", err)
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("wal: bootstrap: %w", err)
	}
	if err := publish(c.FS, filepath.Join(c.Dir, segmentName(1))); err != nil {
		return err
	}
	return writeIdentity(c.FS, c.Dir, id)
}
