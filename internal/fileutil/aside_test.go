package fileutil

import "testing"

// A suffix that is in use would make a rename replace the files of an earlier repair.
func TestNextSuffix(t *testing.T) {
	for want, names := range map[string][]string{
		".lost":    {"seg-1.wal", "lost+found", "notes~7"},
		"~2.lost":  {"seg-1.wal", "seg-1.wal.lost", "a~b.lost"},
		"~11.lost": {"a~9.lost", "b~10.lost", "c.lost"},
	} {
		if got := NextAsideSuffix(names); got != want {
			t.Errorf("%q: got %q, want %q", names, got, want)
		}
	}
}

// A repair of the log finds records in the segments of every earlier repair.
func TestParse(t *testing.T) {
	for want, name := range map[int]string{0: "seg-1.wal", 1: "seg-1.wal.lost", 12: "seg-1.wal~12.lost"} {
		if original, number := ParseAside(name); original != "seg-1.wal" || number != want {
			t.Errorf("%s: got %q, %d", name, original, number)
		}
	}
}
