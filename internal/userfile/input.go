package userfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// This file enforces the limits on input files, so that a huge or wrong file is rejected with a clear error
// instead of exhausting memory.

// The limits apply to each file. The record of a typical run has less than 200 kB and a few thousand items, and is
// nested 5 levels deep. LimitVariable raises all of them except MaxDepth.
const (
	MaxBytes   = 64 << 20
	MaxDepth   = 32     // levels of nested JSON objects and lists
	MaxRecords = 10_000 // JSON values at the top level

	// MaxItems limits the number of JSON objects, lists and list elements. MaxBytes alone is not enough, because the
	// three bytes of "{}," can decode into a struct of several hundred bytes.
	MaxItems = 1_000_000
)

// LimitVariable is the environment variable that raises the size limit, in MiB. The limits on items and records grow in
// proportion. The record of a very long run, or a file that joins many records, can exceed the defaults.
const LimitVariable = "PAXBENCH_MAX_INPUT_MIB"

const (
	defaultMiB = MaxBytes >> 20
	highestMiB = 1 << 20 // keeps the scaled limits far from overflow

	raiseAdvice = "set " + LimitVariable + " to a higher number of MiB"
	splitAdvice = "if it joins many records, use a directory with one record per file"
)

// limitMiB returns the size limit in effect.
func limitMiB() (int64, error) {
	value := os.Getenv(LimitVariable)
	if value == "" {
		return defaultMiB, nil
	}
	mib, err := strconv.ParseInt(value, 10, 64)
	if err != nil || mib < defaultMiB || mib > highestMiB {
		return 0, fmt.Errorf("environment variable %s: %.40q is not a whole number from %d to %d",
			LimitVariable, value, defaultMiB, highestMiB)
	}
	return mib, nil
}

// tooLargeError reports that the input exceeds the size limit, which is its value in MiB.
type tooLargeError int64

func (mib tooLargeError) Error() string {
	return fmt.Sprintf("the input is larger than the limit of %d MiB; check that it is the right file. If it is, %s; %s",
		int64(mib), raiseAdvice, splitAdvice)
}

// ReadAll reads src to the end. It fails at the size limit, so an endless pipe or device is rejected too. A regular
// file that is too large is rejected without being read.
func ReadAll(src io.Reader) ([]byte, error) {
	mib, err := limitMiB()
	if err != nil {
		return nil, err
	}
	if f, ok := src.(fs.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > mib<<20 {
			return nil, tooLargeError(mib)
		}
	}
	data, err := io.ReadAll(io.LimitReader(src, mib<<20+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > mib<<20 {
		return nil, tooLargeError(mib)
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
	if errors.As(err, new(tooLargeError)) { // other read errors already name the file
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

// CheckJSON returns an error if text exceeds the limit on size, depth, items or records. It leaves syntax errors to the
// decoder, and its memory use does not depend on text.
func CheckJSON(text []byte) error {
	mib, err := limitMiB()
	if err != nil {
		return err
	}
	if int64(len(text)) > mib<<20 {
		return tooLargeError(mib)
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
	advice := fmt.Sprintf("to raise it, set %s above %d", LimitVariable, mib)
	if records > 1 {
		advice += ", or use a directory with one record per file"
	}
	switch maxRecords, maxItems := MaxRecords*mib/defaultMiB, MaxItems*mib/defaultMiB; {
	case int64(records) > maxRecords:
		return fmt.Errorf("the input has %d records, and the limit is %d; %s", records, maxRecords, advice)
	case int64(items) > maxItems:
		return fmt.Errorf("the JSON has %d objects, lists and list elements, and the limit is %d; %s", items,
			maxItems, advice)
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
