package cli

import (
	"fmt"
	"regexp"
	"strings"
)

// Words splits line into arguments as a shell would: at whitespace, except inside single or double quotes.
func Words(line string) ([]string, error) {
	var out []string
	var word strings.Builder
	quote, inside := rune(0), false
	for _, c := range line {
		switch {
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(c)
		case c == '\'' || c == '"':
			quote, inside = c, true
		case c == ' ' || c == '\t' || c == '\n':
			if inside {
				out = append(out, word.String())
				word.Reset()
				inside = false
			}
		default:
			word.WriteRune(c)
			inside = true
		}
	}
	if quote != 0 {
		return nil, fmt.Errorf("a quote is not closed")
	}
	if inside {
		out = append(out, word.String())
	}
	return out, nil
}

// shellWord matches an argument in which a shell would not expand or split anything.
var shellWord = regexp.MustCompile(`^[\pL\pN_@%+=:,./-]+$`)

// Quoted joins args into a command line, quoting them for a shell where necessary.
func Quoted(args []string) string {
	out := make([]string, len(args))
	for i, arg := range args {
		if out[i] = arg; !shellWord.MatchString(arg) {
			out[i] = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
	}
	return strings.Join(out, " ")
}
