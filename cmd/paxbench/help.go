package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// Help texts are broken into lines where they are shown, so that they fit the terminal.

const (
	helpNarrow = 80
	helpWide   = 120 // also if the width is not known
)

// helpWidth is the length of lines of help that goes to w.
func helpWidth(w io.Writer) int {
	if columns, _ := terminal(w); columns > 0 {
		return min(max(columns, helpNarrow), helpWide)
	}
	return helpWide
}

// fitHelp breaks the help of all commands into lines of a width.
func fitHelp(root *cobra.Command, width int) {
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", fmt.Sprintf(".FlagUsagesWrapped %d", width)))
	for _, cmd := range commands(root) {
		cmd.Long = fill(cmd.Long, width)
	}
}

// helpItem matches the beginning of a line of a list: its indentation, and a name if blanks part it from what follows.
var helpItem = regexp.MustCompile(`^ +(\S+( \S+)*  +)?`)

// fill breaks paragraphs into lines of a width. An indented line begins an item, and lines below its text continue it.
func fill(text string, width int) string {
	var out strings.Builder
	indent, column := -1, 0 // of the paragraph or item under way; -1: none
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
