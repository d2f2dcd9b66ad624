package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCPUGroup checks that a new cgroup goes where its limit has an effect, and never escapes an existing limit.
func TestCPUGroup(t *testing.T) {
	const control = "cgroup.subtree_control"
	for name, c := range map[string]struct {
		v1         bool
		files      map[string]string
		file, want string // without a file, want is part of the error
	}{
		"v1 beside v2": {true, nil, "a/b/new/cpu.cfs_quota_us", "29000"},
		"nearest": {false, map[string]string{control: "cpu", "a/" + control: "io cpu", "a/b/cpu.max": "max 100000"},
			"a/new/cpu.max", "29000 100000"},
		"only cpuset": {false, map[string]string{control: "cpuset"}, "", "has cpu in"},
		"limited":     {false, map[string]string{control: "cpu", "a/memory.max": "4096"}, "", "escape its memory.max"},
	} {
		root := t.TempDir()
		own := []cgroup{{root + "/a/b", true}, {root + "/a", true}, {root, true}}
		if c.v1 {
			own = append(own, cgroup{root + "/a/b", false}, cgroup{root, false})
		}
		if err := os.MkdirAll(own[0].dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for file, text := range c.files {
			if err := os.WriteFile(filepath.Join(root, file), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		g, err := placeCPUGroup(own, "new")
		if err == nil {
			err = g.Create(0.29)
		}
		if c.file == "" {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v, want %q", name, err, c.want)
			}
		} else if got := ReadLine(filepath.Join(root, c.file)); err != nil || got != c.want {
			t.Errorf("%s: %s holds %q, want %q: %v", name, c.file, got, c.want, err)
		}
	}
}
