package runner

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestLeftovers checks that Leftovers returns only the directories of killed runs. It must skip directories that are in
// use, were kept on purpose, or contain the user's own files.
func TestLeftovers(t *testing.T) {
	// This test is not parallel, because another test's child process would hold these locks between fork and exec.
	data := t.TempDir()
	dirs := map[string]*Dir{}
	for _, name := range []string{"live", "killed", "kept", "gone", "noted", "probe"} {
		pattern := "run-20060102-150405-*"
		if name == "probe" {
			pattern = "paxbench-load-*"
		}
		d, err := MakeDir(data, pattern)
		if err := errors.Join(err, os.MkdirAll(filepath.Join(d.Path, ClusterDir, "node1"), 0o700),
			os.WriteFile(filepath.Join(d.Path, "history"), make([]byte, 1<<16), 0o600)); err != nil {
			t.Fatal(err)
		}
		dirs[name] = d
	}
	if left := Leftovers(data); len(left) != 0 {
		t.Fatalf("directories of live runs were reported as leftovers: %+v", left)
	}
	// Simulate killed processes by releasing their locks.
	for _, name := range []string{"killed", "noted", "probe"} {
		if err := dirs[name].owner.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(
		dirs["kept"].keep(), dirs["gone"].Remove(),
		os.WriteFile(filepath.Join(dirs["noted"].Path, "notes"), nil, 0o600),
		os.Mkdir(filepath.Join(data, "run-mine"), 0o700),
		os.WriteFile(filepath.Join(data, "run-mine", ownerFile), nil, 0o600),
		os.Mkdir(filepath.Join(data, "run-20240101-000000-1"), 0o700), // no owner file, as older builds left it
		os.Symlink(dirs["killed"].Path, filepath.Join(data, "run-20240101-000000-2")),
	); err != nil {
		t.Fatal(err)
	}
	left := Leftovers(data)
	if len(left) != 2 || left[0].Dir != dirs["probe"].Path || left[1].Dir != dirs["killed"].Path ||
		left[1].Bytes < 1<<16 {
		t.Fatalf("%+v", left)
	}
	if again := Leftovers(data); len(again) != 0 {
		t.Errorf("locked leftovers were returned a second time: %+v", again)
	}
	if err := errors.Join(left[0].Release(), left[1].Release()); err != nil {
		t.Fatal(err)
	}
	left = Leftovers(data)
	if len(left) != 2 {
		t.Fatalf("released, and not found again: %+v", left)
	}
	if err := errors.Join(left[0].Remove(), left[1].Keep()); err != nil {
		t.Fatal(err)
	}
	if left := Leftovers(data); len(left) != 0 {
		t.Errorf("after they were removed and kept: %+v", left)
	}
	for name, there := range map[string]bool{"live": true, "killed": true, "kept": true, "gone": false, "noted": true,
		"probe": false} {
		if _, err := os.Stat(filepath.Join(dirs[name].Path, "history")); (err == nil) != there {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := dirs["live"].Remove(); err != nil {
		t.Error(err)
	}
}
