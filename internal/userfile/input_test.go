package userfile

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// endless is a reader that never ends, like a device or a pipe from yes(1). It counts the bytes that were read.
type endless struct{ n int }

func (e *endless) Read(p []byte) (int, error) {
	e.n += len(p)
	return len(p), nil
}

// TestSizeLimit checks that a huge file and an endless stream are rejected instead of being read into memory.
func TestSizeLimit(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "big.json")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(name, 4<<30); err != nil {
		t.Fatal(err)
	}
	const want = "big.json: the input is larger than the limit of 64 MiB"
	if _, err := ReadFile(name); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("ReadFile: %v, want %q", err, want)
	}
	if _, err := ReadFS(os.DirFS(dir), "big.json"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("ReadFS: %v, want %q", err, want)
	}
	var src endless
	if _, err := ReadAll(&src); err != tooLargeError(defaultMiB) || src.n != MaxBytes+1 {
		t.Errorf("ReadAll read %d bytes of an endless stream and returned %v", src.n, err)
	}
}

// TestFiles checks that a directory name is not treated as a pattern, and that a named pipe in the directory is
// rejected instead of blocking the reader.
func TestFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), `run[1]*\`)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"b.json", "a.json", "c.txt"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := []string{filepath.Join(dir, "a.json"), filepath.Join(dir, "b.json")}
	if got, err := Files(dir, ".json"); err != nil || !slices.Equal(got, want) {
		t.Errorf("Files = %q, %v; want %q", got, err, want)
	}
	if err := syscall.Mkfifo(filepath.Join(dir, "pipe.json"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, listErr := Files(dir, ".json")
	_, readErr := ReadFS(os.DirFS(dir), "pipe.json")
	for _, err := range []error{listErr, readErr} {
		if err == nil || !strings.Contains(err.Error(), "pipe.json is not a regular file") {
			t.Errorf("got %v, want an error about the named pipe", err)
		}
	}
}

// TestSplitJSON checks both sides of each JSON limit, and that brackets inside strings are not counted.
func TestSplitJSON(t *testing.T) {
	nested := func(n int) string { return strings.Repeat(`{"a":`, n) + "1" + strings.Repeat("}", n) }
	list := func(n int) string { return `{"a":[` + strings.Repeat("1,", n-1) + "1]}" }
	for name, c := range map[string]struct {
		text    string
		objects int
		err     string
	}{
		"deepest":          {nested(MaxDepth), 1, ""},
		"too deep":         {nested(MaxDepth + 1), 0, "limit of 32 levels"},
		"most items":       {list(MaxItems - 1), 1, ""},
		"too many items":   {list(MaxItems), 0, "list elements"},
		"most records":     {strings.Repeat("{}\n", MaxRecords), MaxRecords, ""},
		"too many records": {strings.Repeat("{}\n", MaxRecords+1), 0, "10001 records"},
		"string":           {`{"a":"\\\"` + strings.Repeat("[", 99) + `\\"} {}`, 2, ""},
		"empty":            {" \n", 0, "empty"},
		"numbers":          {"1 2 3", 0, "not a JSON object"},
		"truncated":        {`{} {"a":`, 1, "unexpected EOF"},
		"stray brackets":   {"]],}", 0, "invalid character"},
	} {
		objects, err := SplitJSON([]byte(c.text))
		if len(objects) != c.objects || (err == nil) != (c.err == "") ||
			err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: %d objects, %v; want %d, %q", name, len(objects), err, c.objects, c.err)
		}
	}
}
