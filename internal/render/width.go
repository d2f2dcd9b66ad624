package render

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// fold splits text so that it fits into p.Width after an indentation. It prefers the end of a clause to other spaces, and
// never splits a word.
func (p *Page) fold(text string, indent int) (lines []string) {
	for room := p.Width - indent; room > 0 && len(text) > room; {
		at := strings.LastIndex(text[:room], "; ") + 1
		if at < room/3 {
			at = strings.LastIndex(text[:room+1], " ")
		}
		if at <= 0 {
			break
		}
		lines = append(lines, text[:at])
		text = text[at+1:]
	}
	return append(lines, text)
}

// wrap applies fold to each line of text.
func (p *Page) wrap(text string, indent int) string {
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		lines = append(lines, p.fold(line, indent)...)
	}
	return strings.Join(lines, "\n")
}

// fitted returns t as text. The columns beyond p.Width follow as a further table, which repeats the first column.
func (p *Page) fitted(t Table) string {
	tooWide := func(line string) bool { return p.Width > 0 && utf8.RuneCountInString(line) > p.Width }
	n, text := len(t.Head), t.Text()
	for n > 2 && slices.ContainsFunc(strings.Split(text, "\n"), tooWide) {
		n--
		text = columns(t, 1, n).Text()
	}
	if n < len(t.Head) {
		text += p.fitted(*columns(t, n, len(t.Head)))
	}
	return text
}

// columns returns the first column of t, and those in [from, to).
func columns(t Table, from, to int) *Table {
	pick := func(row []string) []string {
		return slices.Concat(row[:min(1, len(row))], row[min(from, len(row)):min(to, len(row))])
	}
	part := &Table{Head: pick(t.Head), Left: map[int]bool{}}
	for i := from; i < to; i++ {
		part.Left[i-from+1] = t.Left[i]
	}
	for _, row := range t.Rows {
		part.Add(pick(row)...)
	}
	return part
}
