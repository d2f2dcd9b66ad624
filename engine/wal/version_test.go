package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// TestNewerVersion checks that a log written by a newer build is not mistaken for a damaged one. Open, Inspect, Repair
// and Rejoin must each report both versions and change nothing, whichever part of the log has the newer format.
func TestNewerVersion(t *testing.T) {
	r := closedRun(t, smallScript, false)
	var segments []string
	for _, n := range r.files(t) {
		if strings.HasPrefix(filepath.Base(n), segmentPrefix) {
			segments = append(segments, n)
		}
	}
	first, newest := segments[0], segments[len(segments)-1]
	identity, suspect := filepath.Join(testDir, identityName), filepath.Join(testDir, suspectName)
	text := func(s string) func([]byte) []byte {
		return func([]byte) []byte {
			return fmt.Appendf(nil, "%scrc32c %08x\n", s, crc32.Checksum([]byte(s), wire.Castagnoli))
		}
	}
	record := func(change func(frame []byte)) func([]byte) []byte {
		return func(p []byte) []byte {
			h, err := decodeSegmentHeader("", p)
			if err != nil {
				t.Fatal(err)
			}
			open := p[segmentHeaderSize:]
			change(open[groupHeaderSize:])
			body := open[groupHeaderSize:][:le.Uint32(open[44:])]
			le.PutUint32(open[52:], crc32.Update(h.seed(), wire.Castagnoli, body))
			le.PutUint32(open[60:], crc32.Update(h.seed(), wire.Castagnoli, open[:groupHeaderSize-4]))
			return p
		}
	}
	segment := func(p []byte) []byte { le.PutUint32(p[8:], Version+1); return reseal(p) }
	for _, test := range []struct {
		name, file, says string
		change           func([]byte) []byte
		damaged          bool // also damage the newest segment
	}{
		{"segment", newest, "format version 3, this build reads version 2", segment, false},
		{"the oldest segment, in a damaged log", first, "format version 3, this build reads version 2", segment, true},
		{"segment with its checksum elsewhere", newest, "format version 3, this build reads version 2",
			func(p []byte) []byte {
				segment(p)
				copy(p[400:], p[segmentHeaderSize-4:segmentHeaderSize])
				clear(p[segmentHeaderSize-4 : segmentHeaderSize])
				return p
			}, false},
		{"identity", identity, "format version 3, this build reads version 2",
			text("paxbench-log 3\nanything\n"), true},
		{"suspect", suspect, "format version 3, this build reads version 2",
			text("paxbench-suspect 3\nanything\n"), false},
		{"record", newest, "log records of version 5, this build reads up to version 4",
			record(func(f []byte) { f[4] += 3 }), false},
		{"kind of record", newest, "a log record of kind 99, which this build does not know",
			record(func(f []byte) { f[5] = 99 }), false},
	} {
		t.Run(test.name, func(t *testing.T) {
			m := r.m.Clone()
			if test.file == suspect {
				m.WriteFile(suspect, nil)
			}
			m.Corrupt(test.file, test.change)
			if test.damaged {
				m.Corrupt(newest, func(p []byte) []byte { p[segmentHeaderSize+70] ^= 1; return p })
			}
			was := contents(t, m)
			for what, do := range map[string]func() error{
				"open":      func() error { _, _, err := openReplay(r.configOn(m, 1)); return err },
				"bootstrap": func() error { c := r.configOn(m, 1); c.Bootstrap = true; _, err := Open(c); return err },
				"inspect":   func() error { _, err := InspectFS(m, testDir, nil); return err },
				"repair":    func() error { _, err := Repair(RepairConfig{Dir: testDir, FS: m}); return err },
				"rejoin":    func() error { return Rejoin(r.rejoinConfig(m, 1), "told to") },
			} {
				err := do()
				if what == "bootstrap" && errors.Is(err, ErrHistory) {
					continue
				}
				var v *VersionError
				if !errors.As(err, &v) || v.File != test.file || !strings.Contains(err.Error(), test.says) {
					t.Errorf("%s: %v", what, err)
				}
			}
			if now := contents(t, m); now != was {
				t.Error("something was changed")
			}
		})
	}
}

// contents returns the names and contents of all files except the lock file, as one string.
func contents(t *testing.T, m *memfs.FS) string {
	t.Helper()
	names, err := m.List(testDir)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, n := range names {
		if n == lockName {
			continue
		}
		p, err := vfs.ReadFile(m, filepath.Join(testDir, n))
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "%s %x\n", n, p)
	}
	return b.String()
}

// TestFlippedVersionIsDamage checks that a damaged version number does not send the operator looking for a newer build.
func TestFlippedVersionIsDamage(t *testing.T) {
	p := Identity{Cluster: 1, Node: 1}.encode()
	p[len("paxbench-log ")] ^= 1
	if _, err := decodeIdentity("identity", p); !errors.As(err, new(*CorruptError)) {
		t.Error(err)
	}
}
