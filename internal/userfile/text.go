package userfile

import (
	"bytes"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text converts the contents of a file to UTF-8. A byte order mark selects UTF-16, as PowerShell and Windows editors
// write it. Other encodings are refused, because a wrong guess would silently change the text.
func Text(raw []byte) ([]byte, error) {
	text, _, err := transform.Bytes(transform.Chain(unicode.BOMOverride(transform.Nop), encoding.UTF8Validator), raw)
	if err != nil {
		line := 1 + bytes.Count(text, []byte("\n"))
		return nil, fmt.Errorf("line %d is not UTF-8; save the file as uncompressed text in UTF-8", line)
	}
	return text, nil
}

// ReadText reads src like ReadAll, and converts it like Text.
func ReadText(src io.Reader) ([]byte, error) {
	raw, err := ReadAll(src)
	if err != nil {
		return nil, err
	}
	return Text(raw)
}

// ReadTextFile reads a file like ReadFile, and converts it like Text. Errors name the file.
func ReadTextFile(name string) ([]byte, error) {
	raw, err := ReadFile(name)
	if err != nil {
		return nil, err
	}
	text, err := Text(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}
