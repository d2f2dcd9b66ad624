// Package table lays out reports: tables, and pages of them, as text, Markdown and HTML.
package table

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/paxbench/paxbench/internal/plaintext"
)

// Table is rows of cells. The first column is aligned to the left, the others to the right unless they are in Left.
type Table struct {
	Head []string
	Rows [][]string
	Left map[int]bool
}

// Add adds a row.
func (t *Table) Add(cells ...string) { t.Rows = append(t.Rows, cells) }

// Text is the table with two spaces of indentation and between columns, a newline after each row, and no spaces at
// line ends.
func (t *Table) Text() string {
	rows := t.Rows
	if strings.Join(t.Head, "") != "" {
		rows = append([][]string{t.Head}, rows...)
	}
	var widths []int
	for _, row := range rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(plaintext.Line(cell)))
		}
	}
	var b strings.Builder
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			cell = plaintext.Line(cell)
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			line.WriteString("  ")
			if i == 0 || t.Left[i] {
				line.WriteString(cell + pad)
			} else {
				line.WriteString(pad + cell)
			}
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	return b.String()
}

// Markdown is the table in GitHub's dialect.
func (t *Table) Markdown() string {
	var b strings.Builder
	row := func(cells []string) {
		for _, cell := range cells {
			b.WriteString("| " + Escape(cell) + " ")
		}
		b.WriteString("|\n")
	}
	row(t.Head)
	for i := range t.Head {
		if i == 0 || t.Left[i] {
			b.WriteString("| --- ")
		} else {
			b.WriteString("| ---: ")
		}
	}
	b.WriteString("|\n")
	for _, cells := range t.Rows {
		row(cells)
	}
	return b.String()
}

// Escape keeps a text in its cell of a Markdown table: errors hold whatever a peer sent.
func Escape(s string) string { return plaintext.Markdown(s) }

// HTML is the table as HTML. A last column of words is aligned to the left by the class of the table.
func (t *Table) HTML() string {
	var b strings.Builder
	class := ""
	if len(t.Rows) > 0 && t.Left[len(t.Rows[0])-1] {
		class = ` class="words"`
	}
	fmt.Fprintf(&b, "<div class=\"scroll\"><table%s>", class)
	row := func(rest string, cells []string) {
		b.WriteString("<tr>")
		for i, cell := range cells {
			tag := rest
			if i == 0 {
				tag = "th"
			}
			fmt.Fprintf(&b, "<%s>%s</%s>", tag, plaintext.HTML(cell), tag)
		}
		b.WriteString("</tr>\n")
	}
	if strings.Join(t.Head, "") != "" {
		b.WriteString("<thead>")
		row("th", t.Head)
		b.WriteString("</thead>")
	}
	b.WriteString("<tbody>")
	for _, cells := range t.Rows {
		row("td", cells)
	}
	b.WriteString("</tbody></table></div>\n")
	return b.String()
}
