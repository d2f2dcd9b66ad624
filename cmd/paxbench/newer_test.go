package main

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestNewerDirectory checks that a data directory written by a newer release is not mistaken for a corrupt one, which
// would lead the operator to discard, repair or truncate it. Every command must report the format version and leave the
// files unchanged.
func TestNewerDirectory(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	setVersion := func(p []byte, version uint32, end int) []byte {
		// setVersion sets the version in a header and updates the header's checksum, which is at offset end.
		binary.LittleEndian.PutUint32(p[8:], version)
		binary.LittleEndian.PutUint32(p[end:], crc32.Checksum(p[:end], wire.Castagnoli))
		return p
	}
	segment := filepath.Join("wal", "seg-0000000000000001.wal")
	snap := filepath.Join("snap", snapshot.Name(1, 5))
	for _, test := range []struct {
		name, file, says string
		change           func(p []byte) []byte
	}{
		{"log", segment, "format version 3, this build reads version 2",
			func(p []byte) []byte { return setVersion(p, 3, 508) }},
		{"identity", filepath.Join("wal", "identity"), "format version 3, this build reads version 2",
			func(p []byte) []byte {
				return []byte(strings.Replace(string(p), "paxbench-log 2", "paxbench-log 3\nnew line", 1))
			}},
		{"snapshot", snap, "version 2, this build reads 1", func(p []byte) []byte { return setVersion(p, 2, 60) }},
		{"content of a snapshot", snap, "its layout is 9, this build reads", nil},
		{"standing", "standing", "format version 3, this build reads version 2",
			func([]byte) []byte { return []byte("paxbench-standing 3\nanything\n") }},
	} {
		for _, damaged := range []bool{false, true} { // if true, a log record is also corrupt
			t.Run(fmt.Sprintf("%s, damaged %v", test.name, damaged), func(t *testing.T) {
				t.Parallel()
				dir, file, offsets := nodeDir(t)
				if test.file != snap {
					os.RemoveAll(filepath.Join(dir, "snap"))
				} else if test.change == nil {
					if _, _, err := snapshot.Write(nil, filepath.Join(dir, "snap"),
						snapshot.Meta{Cluster: 7, Group: 1, Slot: 5}, func(w io.Writer) error {
							_, err := w.Write([]byte{9, 0, 0, 0, 0, 0, 0, 0})
							return err
						}); err != nil {
						t.Fatal(err)
					}
				}
				change := func(name string, do func([]byte) []byte) {
					p, _ := os.ReadFile(name)
					if err := os.WriteFile(name, do(p), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				if test.change != nil {
					change(filepath.Join(dir, test.file), test.change)
				}
				if damaged {
					change(file, func(p []byte) []byte { p[offsets[4]+40] ^= 1; return p })
				}
				was := filesIn(t, dir)
				serve := func(more ...string) []string {
					return serveArgs(1, dir, "1="+freeAddrs(t, 1)[0]+",2=127.0.0.1:1,3=127.0.0.1:2",
						append(more, "--with-parent")...)
				}
				for _, args := range [][]string{
					{"wal", "verify", dir}, {"wal", "repair", dir, "--from", dir}, serve(), serve("--rejoin"),
					serve("--accept-torn-tail"),
				} {
					code, out, errs := spawn(t, args...)
					if code != exitRuntime || !strings.Contains(errs, test.says) ||
						!strings.Contains(errs, "run the build that") {
						t.Errorf("%v: exit %d\n%s%s", args, code, out, errs)
					}
				}
				now := filesIn(t, dir)
				for name, sum := range was { // a new "standing" file is fine: older releases ignore it
					if now[name] != sum {
						t.Errorf("%s was changed", name)
					}
				}
			})
		}
	}
}

// filesIn returns the checksum of every file in a data directory except the lock file.
func filesIn(t *testing.T, dir string) map[string]uint32 {
	t.Helper()
	sums := map[string]uint32{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() == "lock" || strings.HasPrefix(e.Name(), "cut-") {
			// Skip the lock file. Files named cut-* are hard links to it, so skip them too.
			return err
		}
		p, err := os.ReadFile(path)
		sums[path] = crc32.ChecksumIEEE(p)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sums
}
