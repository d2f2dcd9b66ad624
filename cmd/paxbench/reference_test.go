package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/pflag"
)

var update = flag.Bool("update", false, "rewrite the generated pages instead of comparing with them")

const referenceHead = `# Commands

<!-- Generated from the help by: go test ./cmd/paxbench -run TestCommandReference -update -->

Every command and flag. "--help" adds the details of each command, and [Exit codes](exit-codes.md) explains how they end. A flag that a command shares with "run" or "status" is described only there.

`

// TestCommandReference checks that the reference page has today's commands, flags, defaults and ranges. It
// thereby also pins them: a change to any of these shows as a change to the page.
func TestCommandReference(t *testing.T) {
	t.Parallel()
	const file = "../../docs/reference/commands.md"
	root := newRoot(&cli.App{})
	var index, body strings.Builder
	described := map[string]string{} // maps the row of a shared flag to the command that describes it
	for _, name := range []string{"run", "status"} {
		cmd, _, _ := root.Find([]string{name})
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if row := flagLine(f); described[row] == "" {
				described[row] = name
			}
		})
	}
	for _, cmd := range cli.Commands(root)[1:] {
		name := strings.Join(commandLine(cmd), " ")
		if cmd.Hidden || !cmd.Runnable() || name == "help" || cmd.Parent().Name() == "completion" {
			continue
		}
		if cmd.Parent() == root {
			fmt.Fprintf(&index, "| [%s](#%[1]s) | %s |\n", name, cmd.Short)
		}
		usage := cmd.UseLine()
		if cmd.HasSubCommands() {
			usage = cmd.CommandPath() + " COMMAND"
		}
		fmt.Fprintf(&body, "\n## %s\n\n%s: `%s`\n", name, cmd.Short, usage)
		shared := map[string][]string{}
		for _, section := range cli.Sections(cmd) {
			rows := ""
			for _, f := range section.Flags {
				if by := described[flagLine(f)]; f.Name == "help" {
					continue
				} else if by != "" && by != name {
					shared[by] = append(shared[by], "`--"+f.Name+"`")
				} else {
					rows += flagLine(f)
				}
			}
			if rows != "" {
				fmt.Fprintf(&body, "\n| %s | Default | Meaning |\n|---|---|---|\n%s", section.Title, rows)
			}
		}
		for _, by := range slices.Sorted(maps.Keys(shared)) {
			fmt.Fprintf(&body, "\nAs in [%s](#%[1]s): %s.\n", by, strings.Join(shared[by], ", "))
		}
	}
	settings, _, _ := root.Find([]string{"settings"})
	page := strings.ReplaceAll(referenceHead, `"`, "`") + "| Command | Purpose |\n|---|---|\n" + index.String() +
		"\n## Settings\n\n```text\n" + cli.Fill(settings.Long, 100) + "\n```\n" + body.String()
	if *update {
		if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != page {
		t.Errorf("%s is not current (%v); run: go test ./cmd/paxbench -run TestCommandReference -update", file, err)
	}
}

// flagLine returns a flag's row in the reference page.
func flagLine(f *pflag.Flag) string {
	row, s := cli.FlagRow(f, false), cli.Of(f)
	text, value := row.Text, ""
	if cut, ok := strings.CutSuffix(text, " (default "+f.DefValue+")"); ok {
		text, value = cut, "`"+f.DefValue+"`"
	}
	if f.Name == "workers" {
		value = "all cores" // the default depends on the machine
	}
	if s.Range.High != 0 {
		text += ". Range: " + s.DescribeRange()
	}
	if s.FlagOnly && s.Section != setting.General {
		text += ". Only on the command line"
	}
	escape := strings.NewReplacer("|", `\|`, "<", `\<`).Replace
	return fmt.Sprintf("| `%s` | %s | %s |\n", strings.ReplaceAll(strings.TrimSpace(row.Label), "|", `\|`), value, escape(text))
}

// TestExitCodeReference checks that the reference page has a row for each exit code that package cli declares.
func TestExitCodeReference(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("../../internal/cli/errors.go")
	page, err2 := os.ReadFile("../../docs/reference/exit-codes.md")
	find := func(pattern string, text []byte) (codes []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			codes = append(codes, string(m[1]))
		}
		return codes
	}
	declared, listed := find(`\tExit\w+ += (\d+)`, source), find(`(?m)^\| (\d+) \|`, page)
	if len(declared) == 0 || !slices.Equal(declared, listed) {
		t.Errorf("the exit codes are %v, but the page lists %v: %v", declared, listed, errors.Join(err, err2))
	}
}

// TestLimitsReference checks that each row of the page of limits that names a constant states its value.
func TestLimitsReference(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]int64{"wire.CommandBytesMax": wire.CommandBytesMax, "wire.QueryBytesMax": wire.QueryBytesMax,
		"wire.SessionReplyBytesMax": wire.SessionReplyBytesMax, "wire.NodesMax": wire.NodesMax,
		"wire.SessionsMax": wire.SessionsMax, "kv.KeyBytesMax": kv.KeyBytesMax, "kv.MultiMax": kv.MultiMax,
		"engine.GroupsMax": engine.GroupsMax}
	rows := regexp.MustCompile("\\| ([^|]+) \\| `(\\w+\\.\\w+Max)` \\|").FindAllStringSubmatch(string(page), -1)
	for _, row := range rows {
		if n, err := units.ParseBytes(strings.ReplaceAll(row[1], ",", "")); err != nil || n != values[row[2]] {
			t.Errorf("the page says that %s is %s, but it is %d", row[2], row[1], values[row[2]])
		}
	}
	if len(rows) != len(values) {
		t.Errorf("the page names %d constants, and this test %d", len(rows), len(values))
	}
}
