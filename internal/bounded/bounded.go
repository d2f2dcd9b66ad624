// Package bounded enforces the limits on input files, so that a huge or wrong file is rejected with a clear error
// instead of exhausting memory.
package bounded

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// The limits apply to each file. The record of a typical run has less than 200 kB and a few thousand items, and is
// nested 5 levels deep.
const (
	MaxBytes   = 64 << 20
	MaxDepth   = 32     // levels of nested JSON objects and lists
	MaxRecords = 10_000 // JSON values at the top level

	// MaxItems limits the number of JSON objects, lists and list elements. MaxBytes alone is not enough, because the
	// three bytes of "{}," can decode into a struct of several hundred bytes.
	MaxItems = 1_000_000
)

var errTooLarge = fmt.Errorf("the input is larger than the limit of %d MiB; check that it is the right file", MaxBytes>>20)

// ReadAll reads src to the end. It fails after MaxBytes, so an endless pipe or device is rejected too. A regular file
// that is too large is rejected without being read.
func ReadAll(src io.Reader) ([]byte, error) {
	if f, ok := src.(fs.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > MaxBytes {
			return nil, errTooLarge
		}
	}
	data, err := io.ReadAll(io.LimitReader(src, MaxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > MaxBytes {
		return nil, errTooLarge
	}
	return data, nil
}

// ReadFile is like os.ReadFile, with the limit of ReadAll. Errors name the file.
func ReadFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return readAndClose(f, name)
}

// ReadFS is like ReadFile for a file that was found by listing a directory. It must be a regular file, because opening
// a stray named pipe would block forever.
func ReadFS(dir fs.FS, name string) ([]byte, error) {
	info, err := fs.Stat(dir, name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, notRegular(name)
	}
	f, err := dir.Open(name)
	if err != nil {
		return nil, err
	}
	return readAndClose(f, name)
}

func readAndClose(f fs.File, name string) ([]byte, error) {
	defer f.Close()
	data, err := ReadAll(f)
	if errors.Is(err, errTooLarge) { // other read errors already name the file
		err = fmt.Errorf("%s: %w", name, err)
	}
	return data, err
}

func notRegular(name string) error { return fmt.Errorf("%s is not a regular file", name) }

// Files returns the sorted paths of the files in dir whose names end in suffix. Unlike filepath.Glob, it does not treat
// dir as a pattern. Like ReadFS, it fails if one of them is not a regular file.
func Files(dir, suffix string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), suffix) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return nil, notRegular(path)
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// CheckJSON returns an error if text exceeds MaxBytes, MaxDepth, MaxItems or MaxRecords. It leaves syntax errors to the
// decoder, and its memory use does not depend on text.
func CheckJSON(text []byte) error {
	if len(text) > MaxBytes {
		return errTooLarge
	}
	var open [MaxDepth]byte // the brackets that are not closed yet
	depth, items, records, inString := 0, 0, 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '{' || c == '[':
			if depth == MaxDepth {
				return fmt.Errorf("the JSON is nested deeper than the limit of %d levels", MaxDepth)
			}
			if depth == 0 {
				records++
			}
			open[depth] = c
			depth++
			items++
		case depth == 0:
		case c == '}' || c == ']':
			depth--
		case c == ',' && open[depth-1] == '[':
			items++
		}
	}
	switch {
	case records > MaxRecords:
		return fmt.Errorf("the input has %d records, and the limit is %d", records, MaxRecords)
	case items > MaxItems:
		return fmt.Errorf("the JSON has %d objects, lists and list elements, and the limit is %d", items, MaxItems)
	}
	return nil
}

// SplitJSON checks text with CheckJSON and splits it into the JSON objects that follow one another in it. On success
// there is at least one object. On failure it also returns the objects that precede the error.
func SplitJSON(text []byte) (objects [][]byte, err error) {
	if err := CheckJSON(text); err != nil {
		return nil, err
	}
	for d := json.NewDecoder(bytes.NewReader(text)); ; {
		var one json.RawMessage
		switch err := d.Decode(&one); {
		case err == io.EOF && len(objects) > 0:
			return objects, nil
		case err == io.EOF:
			return nil, errors.New("it is empty")
		case err != nil:
			return objects, err
		case one[0] != '{':
			return objects, errors.New("it is not a JSON object")
		}
		objects = append(objects, one)
	}
}
