// Package table is plumbing for the benchmark: it lays out tables and report pages as text, Markdown and HTML.
package table

import (
	"io"

	"github.com/paxbench/paxbench/internal/base/plaintext"
	"github.com/paxbench/paxbench/internal/base/tabular"
)

// Table holds rows of plain-text cells.
type Table = tabular.Table

// Escape returns s as one line of literal Markdown text, in which links, HTML, table pipes and control characters have
// no effect.
func Escape(s string) string { return plaintext.Markdown(s) }

// JSON writes v as indented JSON, in the layout that all records use.
func JSON(w io.Writer, v any) error { return tabular.JSON(w, v) }
