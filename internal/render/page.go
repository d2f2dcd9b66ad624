package render

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// Page is a report that consists of a description of the setup, tables and verdicts. The text format puts the verdicts
// last, next to the terminal's prompt. Markdown and HTML put them first, where a reader starts. Notes always come last.
//
// All strings in a Page are plain text. Each format escapes them, so they may come from untrusted records.
type Page struct {
	Name  string // the command, such as "paxbench sweep"
	Title string
	Setup []Line // short descriptions of what was measured
	Parts []Part
	Lines []Line // verdicts and notes, most important first

	VerdictFirst bool // the text format also puts the verdicts first
	Width        int  // if it is not 0, the text format wraps lines and splits tables at this column
}

// Split divides p.Lines into the verdicts and the notes, which are the lines named NOTE.
func (p *Page) Split() (verdicts, notes []Line) {
	to := &verdicts
	for _, l := range p.Lines {
		if l.Name == "NOTE" {
			to = &notes
		} else if l.Name != "" {
			to = &verdicts
		}
		*to = append(*to, l)
	}
	return verdicts, notes
}

// Line is a sentence with an upper-case label. A Line without a Name continues the previous one.
type Line struct{ Name, Text string }

// Part is a section of a Page: an optional heading, lines of text and a table.
type Part struct {
	Name, Words string
	Text        []string
	Table       Table
}

// Say appends a formatted line to p.Lines.
func (p *Page) Say(name, format string, args ...any) {
	p.Lines = append(p.Lines, Line{name, fmt.Sprintf(format, args...)})
}

// Add appends a section that holds t, unless t has no rows.
func (p *Page) Add(name, words string, t Table) {
	if len(t.Rows) > 0 {
		p.Parts = append(p.Parts, Part{Name: name, Words: words, Table: t})
	}
}

// These are ANSI codes for the terminal, and the CSS classes for good and bad verdicts.
const (
	bold  = "\x1b[1m"
	faint = "\x1b[2m"
	plain = "\x1b[0m"
	good  = "good"
	bad   = "bad"
)

var colors = map[string]string{good: "\x1b[32m", bad: "\x1b[1;31m"}

// verdictClasses maps the words that can start a verdict to the class that determines their color.
var verdictClasses = map[string]string{
	"ok": good, "met": good, "valid": good, "recovered": good, "shown": good,
	"MISSED": bad, "INVALID": bad, "invalid": bad, "VIOLATED": bad, "SAFETY VIOLATED": bad, "REGRESSION": bad,
	"LOST": bad, "NOT RECOVERED": bad, "not shown": bad, "OBJECTIVE MISSED": bad, "INCONCLUSIVE": bad,
}

// verdict splits the line into a leading verdict and the rest, and returns the verdict's class. If the line does not
// start with a verdict, words and class are empty.
func (l Line) verdict() (words, rest, class string) {
	at := strings.IndexAny(l.Text+":", ":,")
	if class = verdictClasses[l.Text[:at]]; class == "" || l.Name == "" {
		return "", l.Text, ""
	}
	return l.Text[:at], l.Text[at:], class
}

// Text writes the page for a terminal, with ANSI colors if color is set.
func (p *Page) Text(w io.Writer, color ...bool) error {
	style := func(code, text string) string {
		text = EscapeLine(text)
		if !slices.Contains(color, true) || text == "" {
			return text
		}
		return code + text + plain
	}
	var b strings.Builder
	b.WriteString(style(bold, p.Name) + EscapeLine(strings.TrimPrefix(p.heading(), p.Name)) + "\n")
	say := func(lines []Line) {
		if len(lines) > 0 {
			b.WriteString("\n")
		}
		for _, l := range lines {
			verdict, rest, class := l.verdict()
			fmt.Fprintf(&b, "%s  %s%s\n", style(bold, fmt.Sprintf("%-8s", l.Name)), style(colors[class], verdict),
				indented(strings.TrimPrefix(p.wrap(verdict+rest, 12), verdict), 12))
		}
	}
	last := p.Lines
	if p.VerdictFirst {
		var first []Line
		first, last = p.Split()
		say(first)
		b.WriteString("\n")
	}
	setup := Table{Left: map[int]bool{1: true}}
	for _, l := range p.Setup {
		for i, line := range p.fold(l.Text, 12) {
			if i > 0 {
				l.Name = ""
			}
			setup.Add(l.Name, line)
		}
	}
	b.WriteString(setup.Text())
	for _, part := range p.Parts {
		b.WriteString("\n")
		if part.Name != "" {
			b.WriteString(strings.TrimRight(style(bold, part.Name)+"  "+style(faint, part.Words), " ") + "\n")
		}
		for _, line := range part.Text {
			b.WriteString("  " + indented(p.wrap(line, 4), 4) + "\n")
		}
		b.WriteString(p.fitted(part.Table))
	}
	say(last)
	return p.write(w, b.String())
}

// indented makes text safe for a terminal and indents every line after the first by n spaces. The indentation keeps a
// multi-line error from passing for a heading or a verdict of the report.
func indented(text string, n int) string {
	return strings.ReplaceAll(EscapeLines(text), "\n", "\n"+strings.Repeat(" ", n))
}

// Markdown writes the page as GitHub Flavored Markdown, for example for the step summary of a CI job.
func (p *Page) Markdown(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "## %s\n\n", EscapeMarkdown(p.heading()))
	list := func(lines []Line) {
		for _, l := range lines {
			b.WriteString("- " + Line{EscapeMarkdown(l.Name), EscapeMarkdown(l.Text)}.named("**", "**") + "\n")
		}
	}
	verdicts, notes := p.Split()
	list(slices.Concat(verdicts, p.Setup))
	for _, part := range p.Parts {
		b.WriteString("\n")
		if part.Name != "" {
			fmt.Fprintf(&b, "%s\n\n", Line{EscapeMarkdown(part.Name), EscapeMarkdown(part.Words)}.named("**", "**"))
		}
		for _, line := range part.Text {
			b.WriteString("- " + EscapeMarkdown(line) + "\n")
		}
		if len(part.Table.Rows) > 0 {
			b.WriteString(part.Table.Markdown())
		}
	}
	if len(notes) > 0 {
		b.WriteString("\n")
		list(notes)
	}
	return p.write(w, b.String())
}

// HTML writes the page as an HTML section element.
func (p *Page) HTML(w io.Writer) error {
	var b strings.Builder
	b.WriteString("<section class=\"page\">\n")
	if p.heading() != "" {
		fmt.Fprintf(&b, "<h2>%s</h2>\n", EscapeHTML(p.heading()))
	}
	list := func(lines []Line) {
		if len(lines) == 0 {
			return
		}
		b.WriteString("<ul>\n")
		for _, l := range lines {
			if _, _, class := l.verdict(); class != "" {
				fmt.Fprintf(&b, "<li class=\"%s\">", class)
			} else {
				b.WriteString("<li>")
			}
			fmt.Fprintf(&b, "%s</li>\n", Line{EscapeHTML(l.Name), EscapeHTML(l.Text)}.named("<b>", "</b>"))
		}
		b.WriteString("</ul>\n")
	}
	verdicts, notes := p.Split()
	list(slices.Concat(verdicts, p.Setup))
	for _, part := range p.Parts {
		if part.Name != "" {
			fmt.Fprintf(&b, "<p>%s</p>\n", Line{EscapeHTML(part.Name), EscapeHTML(part.Words)}.named("<b>",
				"</b>"))
		}
		for _, line := range part.Text {
			fmt.Fprintf(&b, "<p>%s</p>\n", EscapeHTML(line))
		}
		if len(part.Table.Rows) > 0 {
			b.WriteString(part.Table.HTML())
		}
	}
	list(notes)
	b.WriteString("</section>\n")
	return p.write(w, b.String())
}

func (p *Page) heading() string {
	if p.Title == "" {
		return p.Name
	}
	return p.Name + ": " + p.Title
}

// named returns the line's text preceded by its lower-case name. The name is wrapped in before and after.
func (l Line) named(before, after string) string {
	switch {
	case l.Name == "":
		return l.Text
	case l.Text == "":
		return before + strings.ToLower(l.Name) + after
	}
	return before + strings.ToLower(l.Name) + after + ": " + l.Text
}

func (p *Page) write(w io.Writer, text string) error {
	if _, err := io.WriteString(w, text); err != nil {
		return fmt.Errorf("%s: write report: %w", p.Name, err)
	}
	return nil
}
