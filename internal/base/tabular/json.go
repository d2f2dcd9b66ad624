package tabular

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/internal/base/plaintext"
)

// JSON writes v as indented JSON, in the layout that all records use.
func JSON(w io.Writer, v any) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", " ")
	err := e.Encode(v)
	if err == nil {
		_, err = w.Write(plaintext.JSON(b.Bytes()))
	}
	if err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}
