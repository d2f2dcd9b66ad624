package env

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/internal/machine"
	"golang.org/x/sys/unix"
)

// These types are defined in an internal package, which a node uses too.
type (
	// Disk describes the file system that holds a directory.
	Disk = machine.Disk
	// Times summarizes a sample of durations, in nanoseconds.
	Times = machine.Times
)

// DiskOf returns the file system that holds dir or, if dir does not exist yet, its nearest existing parent.
func DiskOf(dir string) (Disk, error) { return machine.DiskOf(dir) }

// Fsync measures the minimum cost of a group commit in dir, for the given length of time.
func Fsync(ctx context.Context, dir string, length time.Duration) (Times, error) {
	return machine.Fsync(ctx, dir, length)
}

// SyncCalls is like Fsync but times only the fdatasync calls, not the writes.
func SyncCalls(ctx context.Context, dir string, length time.Duration) (Times, error) {
	return machine.SyncCalls(ctx, dir, length)
}

// Bytes returns the disk space used by the files under dir. It counts allocated blocks rather than file lengths, so
// preallocated space is included. Files that are deleted during the walk are skipped.
func Bytes(dir string) (int64, error) {
	var sum int64
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			if os.IsNotExist(err) {
				return nil
			}
			return err
		}
		if entry.IsDir() {
			return nil
		}
		var stat unix.Stat_t
		if unix.Lstat(path, &stat) == nil {
			sum += stat.Blocks * 512
		}
		return nil
	})
	if err != nil {
		return sum, fmt.Errorf("env: size of %s: %w", dir, err)
	}
	return sum, nil
}
