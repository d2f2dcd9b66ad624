package host

import (
	"os"
	"testing"
)

// TestTailOf checks that the tail of a log starts at a line boundary and includes the last line.
func TestTailOf(t *testing.T) {
	path := t.TempDir() + "/log"
	if got := tailOf(NewLocal(""), path, 10); got != "" {
		t.Errorf("of no file: %q", got)
	}
	if err := os.WriteFile(path, []byte("one\ntwo\nthree\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := tailOf(NewLocal(""), path, 10); got != "three\n" {
		t.Errorf("got %q", got)
	}
	if got := tailOf(NewLocal(""), path, 100); got != "one\ntwo\nthree\n" {
		t.Errorf("got %q", got)
	}
}
