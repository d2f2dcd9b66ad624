// Package render lays out tables and report pages as text, Markdown and HTML, and escapes the text that users supply.
package render

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Table holds rows of plain-text cells. The first column and the columns in Left are left-aligned, and the others are
// right-aligned.
type Table struct {
	Head []string
	Rows [][]string
	Left map[int]bool
	// Drawn holds the columns whose cells are drawn with characters. Markdown shows them in a fixed-width font.
	Drawn map[int]bool
}

// Add appends a row.
func (t *Table) Add(cells ...string) { t.Rows = append(t.Rows, cells) }

// Text returns the table for a terminal. Rows are indented by two spaces and have no trailing spaces, and columns are
// two spaces apart. Control characters in cells are escaped.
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
			widths[i] = max(widths[i], utf8.RuneCountInString(EscapeLine(cell)))
		}
	}
	var b strings.Builder
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			cell = EscapeLine(cell)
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

// Markdown returns the table as GitHub Flavored Markdown.
func (t *Table) Markdown() string {
	var b strings.Builder
	row := func(cells []string) {
		for i, cell := range cells {
			text := EscapeMarkdown(cell)
			if t.Drawn[i] && cell != "" && text == cell { // escapes have no effect in a code span
				text = "`" + cell + "`"
			}
			b.WriteString("| " + text + " ")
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

// HTML returns the table as HTML. If the last column is in Left, the table gets the CSS class "words", which
// left-aligns that column.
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
			fmt.Fprintf(&b, "<%s>%s</%s>", tag, EscapeHTML(cell), tag)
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
