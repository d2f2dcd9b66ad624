package render

import (
	"encoding/json"
	"testing"
)

// TestLine checks that characters that a terminal would act on become visible, and that ordinary text is unchanged.
func TestLine(t *testing.T) {
	for in, want := range map[string]string{
		"12 µs, 日本語 \ufffd":            "12 µs, 日本語 \ufffd",
		"\x1b[2J\x07\x00\x7f":          `\x1b[2J\x07\x00\x7f`,
		"\u009b\u202e\u2066\u2028\xff": `\u009b\u202e\u2066\u2028\xff`,
		"a\r\nb\rc\nd\te":              "a b c d e",
	} {
		if got := EscapeLine(in); got != want || EscapeLine(got) != got {
			t.Errorf("Line(%q) = %q, want %q", in, got, want)
		}
	}
}

// TestMarkdown checks that each kind of markup is escaped, and that the text of ordinary reports is unchanged.
func TestMarkdown(t *testing.T) {
	for _, same := range []string{"-", "-1.50 µs", "1.00 ms", "1,000 - 3,000", "ops_per_s", "kill:leader@2s+1s",
		"a & b"} {
		if got := EscapeMarkdown(same); got != same {
			t.Errorf("Markdown(%q) = %q, want it unchanged", same, got)
		}
	}
	for in, want := range map[string]string{
		"![a](b)":           `!\[a\](b)`,
		"<b>&amp;&#60;":     `&lt;b&gt;\&amp;&\#60;`,
		`a\|b`:              `a\\\|b`,
		"*a* __b__ `c` ~d~": "\\*a\\* \\_\\_b\\_\\_ \\`c\\` \\~d\\~",
		"$a$":               `\$a\$`,
		"a\n\n# b":          `a  \# b`,
		"    - a":           `\- a`,
		"---":               `\---`,
		"1. a":              `1\. a`,
		"https://a.example": "https:<!-- -->//a.example",
		"WWW.a.example":     "W<!-- -->WW.a.example",
		"a@b.example @c":    "a@<!-- -->b.example @<!-- -->c",
		"a@www.b.example":   "a@<!-- -->w<!-- -->ww.b.example",
	} {
		if got := EscapeMarkdown(in); got != want {
			t.Errorf("Markdown(%q) = %q, want %q", in, got, want)
		}
	}
	if got, want := Link("[a]", "x:y/a (1)+.json"), `[\[a\]](x%3Ay/a%20%281%29%2B.json)`; got != want {
		t.Errorf("Link = %q, want %q", got, want)
	}
}

// TestJSON checks that JSON output has no unsafe characters and still decodes to the same value.
func TestJSON(t *testing.T) {
	const in, want = "µ\x1b\x7f\u009b\\\u202e", `"µ\u001b\u007f\u009b\\\u202e"`
	text, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	var back string
	if text = EscapeJSON(text); json.Unmarshal(text, &back) != nil || back != in || string(text) != want {
		t.Errorf("got %s, which decodes to %q; want %s", text, back, want)
	}
}
