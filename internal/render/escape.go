package render

import (
	"bytes"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file makes untrusted text safe to display. File names, notes and the strings in a record can contain
// anything, and must not act as terminal commands or as markup in a report.

// isUnsafe reports whether r is a control character, reorders or breaks the text around it, or is not allowed in XML.
func isUnsafe(r rune) bool {
	return unicode.IsControl(r) || r == 0xfffe || r == 0xffff ||
		r >= utf8.RuneSelf && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// EscapeLines replaces control characters, bidirectional controls and invalid UTF-8 in s with visible escapes such as \x1b.
// It keeps newlines and tabs.
func EscapeLines(s string) string {
	var b strings.Builder
	b.Grow(len(s))
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == '\n' || r == '\t' || !isUnsafe(r) && (r != utf8.RuneError || size > 1):
			b.WriteString(s[:size])
		case size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		s = s[size:]
	}
	return b.String()
}

var toSpaces = strings.NewReplacer("\r\n", " ", "\n", " ", "\r", " ", "\t", " ")

// EscapeLine is like EscapeLines, but turns line breaks and tabs into spaces.
func EscapeLine(s string) string { return EscapeLines(toSpaces.Replace(s)) }

// EscapeHTML returns s as one line of text for an HTML or SVG element or a quoted attribute.
func EscapeHTML(s string) string { return html.EscapeString(EscapeLine(s)) }

// EscapeJSON replaces the unsafe characters that encoding/json leaves in its output with \u escapes. The result decodes to
// the same value.
func EscapeJSON(text []byte) []byte {
	var out []byte
	for {
		i := bytes.IndexFunc(text, func(r rune) bool { return r > ' ' && isUnsafe(r) })
		if i < 0 {
			return append(out, text...)
		}
		r, size := utf8.DecodeRune(text[i:])
		out = fmt.Appendf(append(out, text[:i]...), `\u%04x`, r)
		text = text[i+size:]
	}
}

var (
	// markup matches the characters that Markdown could interpret within a line. To keep the source readable, it leaves
	// out two harmless cases: an underscore inside a word, and an ampersand that cannot start an entity.
	markup = regexp.MustCompile("[\\\\`*\\[\\]|~$#]" + `|\b_+|_+\b|&\b`)

	// blockStart matches the start of a list or a horizontal rule. The second group needs a backslash.
	blockStart = regexp.MustCompile(`^(\d*)([.)](?: |$)|[-+][- ])`)

	// autolinks match a mention, the domain of an e-mail address and the start of a URL. A backslash does not stop
	// GitHub from linking these, but an empty HTML comment in the middle does.
	autolinks = []*regexp.Regexp{regexp.MustCompile(`\B@\b|@[\w\\-]*\.`), regexp.MustCompile(`://|(?i:www\.)`)}

	angleBrackets = strings.NewReplacer("<", "&lt;", ">", "&gt;")
)

// EscapeMarkdown returns s as one line of literal text in GitHub's Markdown. The result is safe in a heading, a list item, a
// table cell and the text of a link.
func EscapeMarkdown(s string) string {
	s = markup.ReplaceAllStringFunc(strings.TrimLeft(EscapeLine(s), " "), func(m string) string {
		return strings.Repeat(`\`+m[:1], len(m)) // a match is one character, or a run of underscores
	})
	s = blockStart.ReplaceAllString(angleBrackets.Replace(s), `$1\$2`)
	for _, link := range autolinks {
		s = link.ReplaceAllStringFunc(s, func(m string) string { return m[:1] + "<!-- -->" + m[1:] })
	}
	return s
}

// Link returns a Markdown link to a file. The path is separated by slashes, and is never interpreted as a URL.
func Link(text, path string) string {
	return "[" + EscapeMarkdown(text) + "](" + EscapePath(path) + ")"
}

// EscapePath escapes a slash-separated file path for use as the destination of a Markdown link.
func EscapePath(path string) string {
	return strings.NewReplacer("%2F", "/", "+", "%20").Replace(url.QueryEscape(path))
}

// packageNames matches the package prefixes in error messages, such as "wal: ". They help a programmer but mean nothing
// to a user of the command, so they are removed.
var packageNames = regexp.MustCompile(`(^|: )(?:(?:bench|certs|client|engine|fault|foreign|host|kv|own|runner|snapshot|transport|wal): )+`)

// WithoutPackages removes the package prefixes from an error message.
func WithoutPackages(s string) string { return packageNames.ReplaceAllString(s, "$1") }
