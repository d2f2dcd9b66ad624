package render

import (
	"errors"
	"strings"
	"testing"
)

// TestPage checks that the text, Markdown and HTML formats each show every line of a page and escape its special
// characters.
func TestPage(t *testing.T) {
	p := Page{Name: "paxbench x", Title: "a < b", Setup: []Line{{"A", "old"}}}
	p.Add("TIMES", "in ns", Table{Head: []string{"", "p50"}, Rows: [][]string{{"a|b", "<1>"}}})
	p.Add("EMPTY", "not shown", Table{Head: []string{"", "p50"}})
	p.Say("VERDICT", "worse by %d%%", 3)
	p.Say("", "a & b")
	var text, markdown, html strings.Builder
	if err := errors.Join(p.Text(&text, false), p.Markdown(&markdown), p.HTML(&html)); err != nil {
		t.Fatal(err)
	}
	if want := "paxbench x: a < b\n  A  old\n\nTIMES  in ns\n       p50\n  a|b  <1>\n\nVERDICT   worse by 3%\n          a & b\n"; text.String() != want {
		t.Errorf("%q, want %q", text.String(), want)
	}
	if want := "## paxbench x: a &lt; b\n\n- **verdict**: worse by 3%\n- a & b\n- **a**: old\n\n**times**: in ns\n\n|  | p50 |\n| --- | ---: |\n| a\\|b | &lt;1&gt; |\n"; markdown.String() != want {
		t.Errorf("%q, want %q", markdown.String(), want)
	}
	for _, want := range []string{"<h2>paxbench x: a &lt; b</h2>", "<b>verdict</b>: worse by 3%</li>",
		"<li>a &amp; b</li>", `<th></th><th>p50</th>`, `<th>a|b</th><td>&lt;1&gt;</td>`} {
		if !strings.Contains(html.String(), want) {
			t.Errorf("no %q in %s", want, &html)
		}
	}
	if strings.Contains(text.String()+markdown.String()+html.String(), "EMPTY") {
		t.Error("an empty table is shown")
	}
}
