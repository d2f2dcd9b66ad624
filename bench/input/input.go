// Package input is plumbing for the benchmark: it reads the text files that users supply, such as settings and records.
//
// It accepts UTF-8, and also the byte order marks and UTF-16 that PowerShell and Windows editors write. It rejects
// input that is larger than 64 MiB, compressed or binary.
package input

import (
	"fmt"
	"io"

	"github.com/paxbench/paxbench/internal/base/bounded"
	"github.com/paxbench/paxbench/internal/base/plaintext"
)

// ReadFile reads a text file of at most 64 MiB and converts it as Text does. Errors name the file.
func ReadFile(name string) ([]byte, error) {
	raw, err := bounded.ReadFile(name)
	if err != nil {
		return nil, err
	}
	text, err := Text(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}

// Read is like ReadFile, but reads from src.
func Read(src io.Reader) ([]byte, error) {
	raw, err := bounded.ReadAll(src)
	if err != nil {
		return nil, err
	}
	return Text(raw)
}

// Text converts the contents of a file to UTF-8 with "\n" line endings and no byte order mark. It rejects input that is
// not UTF-8 and has no byte order mark, because a wrong guess at the encoding would silently change the text.
func Text(raw []byte) ([]byte, error) { return plaintext.Decode(raw) }
