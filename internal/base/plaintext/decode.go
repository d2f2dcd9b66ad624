package plaintext

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// compressedFormats maps the first bytes of a compressed file to the name of its format.
var compressedFormats = map[string]string{
	"\x1f\x8b": "gzip", "\x28\xb5\x2f\xfd": "zstd", "\xfd7zXZ\x00": "xz", "PK\x03\x04": "zip", "BZh91AY&SY": "bzip2",
}

// Decode converts the contents of a file to UTF-8 with "\n" line endings and no byte order mark. It rejects input that is
// not UTF-8 and has no byte order mark, because a wrong guess at the encoding would silently change the text.
func Decode(raw []byte) ([]byte, error) {
	for magic, format := range compressedFormats {
		if bytes.HasPrefix(raw, []byte(magic)) {
			return nil, fmt.Errorf("the file is compressed with %s; decompress it first", format)
		}
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	if err != nil {
		return nil, fmt.Errorf("not readable as text: %w", err)
	}
	if bytes.IndexByte(text, 0) >= 0 {
		return nil, errors.New("the file contains zero bytes, so it is binary, UTF-32, or UTF-16 without a byte order " +
			"mark; if it is text, save it as UTF-8")
	}
	if bytes.IndexByte(text, '\r') >= 0 {
		text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n")) // classic Mac OS line endings
	}
	for at, line := 0, 1; at < len(text); {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			return nil, fmt.Errorf("line %d: byte 0x%02X is not UTF-8; the file may be in Windows-1252: save it as UTF-8",
				line, text[at])
		}
		if r == '\n' {
			line++
		}
		at += size
	}
	return text, nil
}
