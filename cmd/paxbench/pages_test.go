package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/spf13/cobra"
)

// pages returns the paths of README.md, CHANGELOG.md and the pages in docs/.
func pages(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("../../docs/*/*.md")
	if err != nil || len(files) < 5 {
		t.Fatalf("%d pages in docs/, %v", len(files), err)
	}
	return append(files, "../../docs/README.md", "../../docs/start.md", "../../README.md", "../../CHANGELOG.md")
}

// TestPageCommands checks that the command lines shown in the documentation are valid. Each paxbench command only runs
// until it has validated its arguments. TestProtocolCommands runs the commands in docs/internals/protocol.md in full.
func TestPageCommands(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	record, err := os.ReadFile("../../bench/result/testdata/old.json")
	if err != nil {
		t.Fatal(err)
	}
	type command struct{ page, line string }
	var commands []command
	for _, page := range pages(t) {
		recipe := false // other tests, such as TestDocumentedRestore, run the scripts in parentheses
		for _, line := range shown(t, page) {
			if recipe = recipe || line == "("; !recipe {
				commands = append(commands, command{filepath.Base(page), line})
			}
			recipe = recipe && line != ")"
		}
	}
	if len(commands) < 25 {
		t.Errorf("only %d commands are found", len(commands))
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	for _, file := range []string{"run.json", "fault.json", "history.bin"} {
		// files that earlier commands on a page would write
		if err := os.WriteFile(file, record, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	certificates(t)
	for _, c := range commands {
		args, err := cli.Words(strings.TrimPrefix(strings.TrimSuffix(c.line, " &"), "TEST_LONG=1 "))
		if err != nil {
			t.Errorf("%s: %q: %v", c.page, c.line, err)
			continue
		}
		if len(args) > 3 && slices.Equal(args[:3], []string{"go", "run", "./cmd/paxbench"}) {
			args = append([]string{"paxbench"}, args[3:]...)
		}
		switch args[0] {
		case "paxbench":
			if mistake := accept(args[1:]...); mistake != "" {
				t.Errorf("%s: %q: %s", c.page, c.line, mistake)
			}
		case "make":
			if !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(args[1]) + `:`).Match(makefile) {
				t.Errorf("%s: %q: the Makefile has no such target", c.page, c.line)
			}
		case "go":
			what := args[len(args)-1]
			if args[1] == "run" {
				what = args[2]
			}
			what = strings.TrimPrefix(strings.TrimPrefix(strings.TrimSuffix(what, "@latest"), "github.com/paxbench/paxbench"), "/")
			if args[1] != "test" && args[1] != "tool" {
				if _, err := os.Stat(filepath.Join(root, what)); err != nil {
					t.Errorf("%s: %q: %v", c.page, c.line, err)
				}
			}
		case "bench/lab.sh", "curl", "cd", "mv", "openssl", "systemctl", "docker", "kubectl", "for", "until", "done",
			"printf", "sed", "export", "groupadd", "install":
		default:
			t.Errorf("%s: %q: what is %s?", c.page, c.line, args[0])
		}
	}
}

// TestPageFlags checks that every paxbench subcommand and flag that the documentation mentions in inline code exists.
func TestPageFlags(t *testing.T) {
	t.Parallel()
	root := newRoot(&cli.App{Err: &bytes.Buffer{}})
	span := regexp.MustCompile("`paxbench ([^`]+)`")
	flag := regexp.MustCompile(`(?:^| )--([a-z][a-z-]*)`)
	tried := 0
	for _, page := range pages(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range span.FindAllStringSubmatch(string(text), -1) {
			tried++
			name, _, _ := strings.Cut(found[1], " ")
			i := slices.IndexFunc(cli.Commands(root), func(c *cobra.Command) bool { return c.Name() == name && c.Parent() == root })
			if i < 0 {
				if name != "help" && name != "version" {
					t.Errorf("%s: %s: there is no such command", filepath.Base(page), found[0])
				}
				continue
			}
			cmd := cli.Commands(root)[i]
			for _, f := range flag.FindAllStringSubmatch(strings.Split(found[1], "'")[0], -1) {
				known := cmd.Flags().Lookup(f[1]) != nil || f[1] == "help"
				for _, sub := range cmd.Commands() {
					known = known || sub.Flags().Lookup(f[1]) != nil
				}
				if !known {
					t.Errorf("%s: %s: there is no flag --%s", filepath.Base(page), found[0], f[1])
				}
			}
		}
	}
	if tried < 30 {
		t.Errorf("only %d commands are found", tried)
	}
}
