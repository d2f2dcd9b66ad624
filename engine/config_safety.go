package engine

import (
	"fmt"
	"os"
	"testing"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/netutil"
)

// This file refuses settings that would leak or lose data. A benchmark's node is exempt: it holds only generated data,
// and the benchmark judges the disk itself.

// checkExposure refuses a listener that gives other machines access without TLS.
func (n *Node) checkExposure() error {
	if n.tcp == nil || hidden.In(n.tcp).HasTLS() || n.c.Insecure || n.c.fromCommand().Benchmark {
		return nil
	}
	if err := netutil.CheckExposure(n.tcp.Addr()); err != nil {
		return fmt.Errorf("engine: %w: set Config.TLS, or Config.Insecure if you trust the whole network", err)
	}
	return nil
}

// checkDurable refuses a data directory on which the fsync policy cannot keep its promise.
func (c *Config) checkDurable() error {
	if c.Fsync.Mode == wal.Never || c.FS != nil || c.Dir == "" || c.fromCommand().Benchmark {
		return nil
	}
	for _, dir := range []string{c.Dir, c.walDir(), c.snapDir()} { // each may be a link or a mount point
		disk, _ := machine.DiskOf(dir) // an unknown disk passes
		if err := disk.CheckDurable(); err != nil && !holdsTestData(disk) {
			return fmt.Errorf("engine: %w: put Config.Dir on a disk, or set Config.Fsync to wal.Never if the data may be lost", err)
		}
	}
	return nil
}

// holdsTestData reports whether this is a test binary, and disk has the directories of testing.T.TempDir. Many systems
// keep those in memory.
func holdsTestData(disk machine.Disk) bool {
	if !testing.Testing() {
		return false
	}
	for _, dir := range []string{os.TempDir(), os.Getenv("GOTMPDIR")} {
		temp, err := machine.DiskOf(dir)
		if dir != "" && err == nil && temp.Mount == disk.Mount {
			return true
		}
	}
	return false
}
