package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestReleasedNextWireVersion reruns a part of TestReleased with wire.Version incremented. Changing the network protocol's
// version must not make released logs unreadable.
func TestReleasedNextWireVersion(t *testing.T) {
	testutil.Long(t)
	frame, err := filepath.Abs("../../../../wire/frame.go")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(frame)
	if err != nil {
		t.Fatal(err)
	}
	next := strings.Replace(string(source), "\nconst Version = ", "\nconst Version = 1 + ", 1)
	if next == string(source) {
		t.Fatal("no Version in " + frame)
	}
	other, overlay := filepath.Join(t.TempDir(), "frame.go"), filepath.Join(t.TempDir(), "overlay.json")
	text, err := json.Marshal(map[string]map[string]string{"Replace": {frame: other}})
	if err := errors.Join(err, os.WriteFile(other, []byte(next), 0o644),
		os.WriteFile(overlay, text, 0o644)); err != nil {
		t.Fatal(err)
	}
	// Compilation dominates this test's time, so turn off optimization and vet.
	args := []string{"test", "-count", "1", "-vet=off", "-gcflags=-N -l -dwarf=false", "-overlay", overlay, "-run",
		"^TestReleased$/./embedded", "."}
	if plant.Enabled {
		args = append(args, "-tags", "planted", "-args", "-plant", fmt.Sprint(int(plant.Chosen())))
	}
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
