package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// Help texts are wrapped at run time to fit the terminal.

const (
	helpNarrow = 80
	helpWide   = 120 // also used if the terminal's width is unknown
)

// helpWidth returns the line width for help that is written to w.
func helpWidth(w io.Writer) int {
	if columns, _ := terminal(w); columns > 0 {
		return min(max(columns, helpNarrow), helpWide)
	}
	return helpWide
}

// fitHelp wraps the help of all commands at width.
func fitHelp(root *cobra.Command, width int) {
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", fmt.Sprintf(".FlagUsagesWrapped %d", width)))
	for _, cmd := range commands(root) {
		cmd.Long = fill(cmd.Long, width)
	}
}

// helpItem matches the start of a list item: its indentation, and its label if two or more spaces separate the label
// from the text.
var helpItem = regexp.MustCompile(`^ +(\S+( \S+)*  +)?`)

// fill wraps the paragraphs of text at width. An indented line starts a list item, and following lines that are aligned
// with the item's text continue it.
func fill(text string, width int) string {
	var out strings.Builder
	indent, column := -1, 0 // indent is -1 between paragraphs
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		head := helpItem.FindString(line)
		if at := len(line) - len(strings.TrimLeft(line, " ")); indent < 0 || line == "" || at != indent || at > 0 && len(head) > at {
			if out.Len() > 0 {
				out.WriteByte('\n')
			}
			out.WriteString(head)
			indent, column = len(head), len(head)
		}
		for _, word := range strings.Fields(line[len(head):]) {
			switch {
			case column == indent:
			case column+1+len(word) > width:
				fmt.Fprintf(&out, "\n%*s", indent, "")
				column = indent
			default:
				out.WriteByte(' ')
				column++
			}
			out.WriteString(word)
			column += len(word)
		}
		if line == "" {
			indent = -1
		}
	}
	return out.String()
}
