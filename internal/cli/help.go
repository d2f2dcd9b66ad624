package cli

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Every command has two levels of help: -h prints a summary that fits one screen, and --help prints everything. Both
// are wrapped at run time to fit the terminal.

const (
	helpNarrow = 80
	helpWide   = 120 // also used if the terminal's width is unknown
	helpBrief  = 100 // maximum width of the summary

	briefExamples = 2  // number of examples in the summary
	helpLabelMax  = 30 // a longer flag or command name gets a line of its own
)

// helpWidth returns the line width for help that is written to w.
func helpWidth(w io.Writer) int {
	if columns, _ := terminal(w); columns > 0 {
		return min(max(columns, helpNarrow), helpWide)
	}
	return helpWide
}

// help is the help function of all commands.
func (a *App) help(cmd *cobra.Command, _ []string) {
	if width := helpWidth(a.Out); cmd.Flags().Changed("help") && !a.fullHelp {
		fmt.Fprint(a.Out, briefHelp(cmd, min(width, helpBrief)))
	} else {
		fmt.Fprint(a.Out, fullHelp(cmd, width))
	}
}

// fullHelp returns the description, examples, subcommands and grouped flags of cmd.
func fullHelp(cmd *cobra.Command, width int) string {
	parts := []string{Fill(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), width)}
	if cmd.IsAdditionalHelpTopicCommand() {
		return parts[0] + "\n"
	}
	parts = append(parts, usageLine(cmd))
	if cmd.Example != "" {
		parts = append(parts, "Examples:\n"+cmd.Example)
	}
	for _, g := range commandGroups(cmd) {
		parts = append(parts, helpList(g.title, commandRows(g.commands), width))
	}
	for _, s := range Sections(cmd) {
		var rows []HelpRow
		for _, f := range s.Flags {
			if f.Annotations[unlisted] == nil {
				rows = append(rows, FlagRow(f, false))
			}
		}
		if len(rows) > 0 {
			parts = append(parts, helpList(s.Title+":", rows, width))
		}
	}
	if cmd.HasSubCommands() {
		parts = append(parts, Fill(fmt.Sprintf(
			"Use '%s COMMAND -h' for a summary of a command, and --help for all details.", cmd.CommandPath()), width))
	}
	return strings.Join(parts, "\n\n") + "\n"
}

// briefHelp returns the one-screen summary of cmd, with its first examples and its common subcommands and flags.
func briefHelp(cmd *cobra.Command, width int) string {
	parts := []string{Fill(cmd.Short, width)}
	if cmd.Runnable() {
		parts = append(parts, usageLine(cmd))
	}
	if cmd.Example != "" {
		// An example may continue over several lines, so split at the start of each command.
		const start = "\n  paxbench "
		examples := strings.Split(cmd.Example, start)
		parts = append(parts, "Examples:\n"+strings.Join(examples[:min(len(examples), briefExamples)], start))
	}
	names := commonOf(cmd)
	for _, g := range commandGroups(cmd) {
		var common []*cobra.Command
		var others []string
		for _, sub := range g.commands {
			if len(names) == 0 || slices.Contains(names, sub.Name()) {
				common = append(common, sub)
			} else {
				others = append(others, sub.Name())
			}
		}
		switch rows := commandRows(common); {
		case rows == nil:
			parts = append(parts, Fill(g.title+" "+strings.Join(others, ", "), width))
		case others == nil:
			parts = append(parts, helpList(g.title, rows, width))
		default:
			parts = append(parts, helpList(g.title, append(rows, HelpRow{"also:", strings.Join(others, ", ")}), width))
		}
	}
	title := "Common flags:"
	if len(names) == 0 || !cmd.HasParent() {
		title, names = "Flags:", slices.DeleteFunc(VisibleFlags(cmd), func(name string) bool { return name == "help" })
	}
	var rows []HelpRow
	for _, name := range names {
		rows = append(rows, FlagRow(cmd.Flags().Lookup(name), true))
	}
	if rows != nil {
		parts = append(parts, helpList(title, rows, width))
	}
	return strings.Join(append(parts, fmt.Sprintf("'%s --help' shows everything.\n", cmd.CommandPath())), "\n\n")
}

func usageLine(cmd *cobra.Command) string {
	if cmd.HasSubCommands() {
		return "Usage: " + cmd.CommandPath() + " COMMAND [flags]"
	}
	return "Usage: " + cmd.UseLine()
}

// A commandGroup is a titled list of subcommands in the help.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// commandGroups returns the visible subcommands of cmd by group, followed by the ungrouped ones and the help topics.
func commandGroups(cmd *cobra.Command) (groups []commandGroup) {
	add := func(title string, belongs func(*cobra.Command) bool) {
		subs := slices.DeleteFunc(slices.Clone(cmd.Commands()),
			func(c *cobra.Command) bool { return c.Hidden || !belongs(c) })
		if len(subs) > 0 {
			groups = append(groups, commandGroup{title, subs})
		}
	}
	rest := "Commands:"
	for _, g := range cmd.Groups() {
		add(g.Title, func(c *cobra.Command) bool { return c.GroupID == g.ID })
		rest = "Other commands:"
	}
	add(rest, func(c *cobra.Command) bool { return c.GroupID == "" && c.Runnable() })
	add("Topics for 'paxbench help':", (*cobra.Command).IsAdditionalHelpTopicCommand)
	return groups
}

// A HelpRow is a flag or a command, and its description.
type HelpRow struct{ Label, Text string }

func commandRows(cmds []*cobra.Command) (rows []HelpRow) {
	for _, cmd := range cmds {
		rows = append(rows, HelpRow{cmd.Name(), cmd.Short})
	}
	return rows
}

// FlagRow describes a flag. If brief is set, it cuts the description at the first semicolon, so every description must
// start with a summary that stands on its own.
func FlagRow(f *pflag.Flag, brief bool) HelpRow {
	value, text := pflag.UnquoteUsage(f)
	if v := Of(f); v.IsPath() && !strings.Contains(f.Usage, "`") {
		value = v.Kind
	}
	label := "    --" + f.Name
	if f.Shorthand != "" {
		label = "-" + f.Shorthand + ", --" + f.Name
	}
	switch {
	case value == "":
	case f.NoOptDefVal != "":
		label += "[=" + value + "]"
	default:
		label += " " + value
	}
	if f.Name == "help" {
		text = "show help; -h shows a summary, and --help shows everything"
	}
	if brief {
		text, _, _ = strings.Cut(text, "; ")
	}
	if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		text += " (default " + f.DefValue + ")"
	}
	return HelpRow{label, text}
}

// helpList formats rows as a titled list with two columns.
func helpList(title string, rows []HelpRow, width int) string {
	column := 0
	for _, r := range rows {
		if len(r.Label) <= helpLabelMax {
			column = max(column, len(r.Label))
		}
	}
	lines := []string{title}
	for _, r := range rows {
		if len(r.Label) > column {
			lines, r.Label = append(lines, "  "+r.Label), ""
		}
		for text := range strings.SplitSeq(Fill(r.Text, width-column-4), "\n") {
			lines, r.Label = append(lines, fmt.Sprintf("  %-*s  %s", column, r.Label, text)), ""
		}
	}
	return strings.Join(lines, "\n")
}

// helpItem matches the start of a list item: its indentation, and its label if two or more spaces separate the label
// from the text.
var helpItem = regexp.MustCompile(`^ +(\S+( \S+)*  +)?`)

// Fill wraps the paragraphs of text at width. An indented line starts a list item, and following lines that are aligned
// with the item's text continue it.
func Fill(text string, width int) string {
	var out strings.Builder
	indent, column := -1, 0 // indent is -1 between paragraphs
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		head := helpItem.FindString(line)
		if at := len(line) - len(strings.TrimLeft(line, " ")); indent < 0 || line == "" || at != indent || at > 0 &&
			len(head) > at {
			if out.Len() > 0 {
				out.WriteByte('\n')
			}
			out.WriteString(head)
			indent, column = len(head), len(head)
		}
		for word := range strings.FieldsSeq(line[len(head):]) {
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
