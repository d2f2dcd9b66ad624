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
	"github.com/spf13/pflag"
)

// accept runs a command line up to the point where the command would start its work. It returns the error output, or ""
// if the command line is valid.
func accept(args ...string) (mistake string) {
	if begins, messages := rehearse(args...); !begins {
		return "the command exited before starting its work: " + messages
	}
	return ""
}

// rehearse is like accept, but also returns the warnings of a valid command line.
func rehearse(args ...string) (begins bool, messages string) {
	type begun struct{}
	var out, errs bytes.Buffer
	a := &cli.App{In: strings.NewReader(""), Out: &out, Err: &errs, Begun: func() { panic(begun{}) }}
	defer func() {
		if r := recover(); r != nil {
			if _, ok := r.(begun); !ok {
				panic(r)
			}
			begins = true
		}
		messages = errs.String()
	}()
	execute(a, args)
	return false, ""
}

// examples returns the example command lines in a command's help, without the program name and without pipes or
// redirections.
func examples(t *testing.T, cmd *cobra.Command) (lines [][]string) {
	t.Helper()
	shell := regexp.MustCompile(` (<|>|&&|\|) .*`)
	for line := range strings.SplitSeq(strings.ReplaceAll(cmd.Example, "\\\n", " "), "\n") {
		args, err := cli.Words(shell.ReplaceAllString(line, ""))
		if err != nil {
			t.Errorf("%s: %q: %v", cmd.CommandPath(), line, err)
		}
		if len(args) > 0 && args[0] == "paxbench" {
			lines = append(lines, args[1:])
		}
	}
	return lines
}

// certificates creates the certificates that the examples refer to, in certs/.
func certificates(t *testing.T) {
	t.Helper()
	if code, _, errs := call(nil, "cert", "--dir", "certs", "--nodes", "3"); code != exitOK {
		t.Fatalf("exit %d: %s", code, errs)
	}
}

// TestHelpIsTrue checks that every example in the help, and every value that a flag's description mentions, is
// accepted. It starts nothing: each command only runs until it has validated its arguments.
func TestHelpIsTrue(t *testing.T) {
	record, err := os.ReadFile("../../bench/result/testdata/old.json")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, file := range []string{
		"run.json", "before.json", "after.json", "fault.json", "w8-1.json", "w8-*.json", "run.history",
		"results/base/1.json", "results/head/1.json",
	} {
		if strings.Contains(file, "head") { // compare refuses copies
			record = bytes.Replace(record, []byte(`"seed": 2`), []byte(`"seed": 1`), 1)
		}
		file = filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, record, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range []string{"paxbench", "paxbench.base", "old.yaml", "new.yaml"} {
		if err := os.WriteFile(filepath.Join(dir, file), nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	certificates(t)
	// Descriptions give special values in the form "0 means ..." or "-1 for ...".
	special := regexp.MustCompile(`(?:^|[;:,] |and )(0s?|-1) (?:means|for) `)
	asIn := regexp.MustCompile(`as in (?:'([^']+)'|(\S+?)[;:,.)]?(?: |$))`)
	tried := 0
	for _, cmd := range cli.Commands(newRoot(&cli.App{Err: &bytes.Buffer{}})) {
		lines := examples(t, cmd)
		for _, args := range lines {
			tried++
			if mistake := accept(args...); mistake != "" {
				t.Errorf("example %q: %s", args, mistake)
			}
		}
		if len(lines) == 0 {
			continue
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			for _, found := range special.FindAllStringSubmatch(f.Usage, -1) {
				if f.Hidden {
					continue
				}
				tried++
				args := append(lines[0][:len(lines[0]):len(lines[0])], "--"+f.Name+"="+found[1])
				if mistake := accept(args...); mistake != "" {
					t.Errorf("%q, as the help of --%s says: %s", args, f.Name, mistake)
				}
			}
			for _, found := range asIn.FindAllStringSubmatch(f.Usage, -1) {
				tried++
				if err := f.Value.Set(found[1] + found[2]); err != nil {
					t.Errorf("%s --%s %s%s, as its help says: %v", cmd.CommandPath(), f.Name, found[1], found[2], err)
				}
			}
		})
	}
	_, faults, _ := call(nil, "help", "faults")
	forms := regexp.MustCompile(`(?m)^  ([a-z]\S*)@at(\+|\[\+)duration`).FindAllStringSubmatch(faults, -1)
	if len(forms) < 10 {
		t.Errorf("only %d faults are explained:\n%s", len(forms), faults)
	}
	for _, form := range forms {
		if mistake := accept("run", "--rate", "100", "--fault", form[1]+"@1s+1s"); mistake != "" {
			t.Errorf("help faults, %s: %s", form[1], mistake)
		}
	}
	if tried < 60 {
		t.Errorf("only %d lines were found in the help", tried)
	}
}

// TestPrintedConfigIsRead checks that --config reads the output of --print-config back with the same meaning. It covers
// defaults, values that are special in YAML, and settings that a command rejects when they are given explicitly.
func TestPrintedConfigIsRead(t *testing.T) {
	t.Parallel()
	odd := filepath.Join(t.TempDir(), "it's #1:\tnull")
	more := map[string][]string{ // flags to try in addition to the defaults
		"run": {"--sm", "null", "--ops", "1000", "--data-dir", odd, "--value-size", "list:16,64", "--slo",
			"p99<5ms", "--fault", "kill:leader@1s+1s"},
		"load":          {"--targets", "127.0.0.1:1,127.0.0.1:2", "--cluster-id", "7", "--sm", "null"},
		"serve":         {"--peers", "1=a:1,2=b:2", "--cluster-id", "0x1f", "--data-dir", "null", "--join"},
		"scenario":      {"--mode", "basic", "--clients", "4"},
		"compare":       {"--a", "--window 8", "--b", "", "--rounds", "7", "--gate", "p50,p99"},
		"failover":      {"--fault", "pause:leader", "--down", "3s"},
		"metastability": {"--inflight", "100"},
		"sweep":         {"--vary", "nodes=1,3", "--vary", "value-size=16;list:16,64"},
	}
	tried := 0
	for _, cmd := range cli.Commands(newRoot(&cli.App{Err: &bytes.Buffer{}})) {
		if cmd.Flags().Lookup("print-config") == nil {
			continue
		}
		name := cmd.Name()
		line := commandLine(cmd, strings.Fields(map[string]string{
			"scenario": "duel", "put": "k", "get": "k", "delete": "k", "cas": "k old new",
			"lock": "k true"}[name])...)
		for _, given := range [][]string{nil, more[name]} {
			tried++
			code, first, errs := call(nil, append(append(line[:len(line):len(line)], given...), "--print-config")...)
			if code != exitOK {
				t.Errorf("%s %q: exit %d: %s", name, given, code, errs)
				continue
			}
			file := filepath.Join(t.TempDir(), "printed.yaml")
			if err := os.WriteFile(file, []byte(first), 0o644); err != nil {
				t.Fatal(err)
			}
			code, second, errs := call(nil, append(line[:len(line):len(line)], "--config", file, "--print-config")...)
			if want := strings.ReplaceAll(first, " # flag", " # file"); code != exitOK || second != want {
				t.Errorf("%s %q: exit %d: %s\nprinted:\n%s\nread back:\n%s", name, given, code, errs, first, second)
			}
		}
	}
	if tried < 20 {
		t.Errorf("only %d commands have settings", tried)
	}
}

// TestPrintedDefaults checks which source --print-config reports for a setting that it read from a configuration file.
// The source is "default" only if the line is marked "# default" and its value equals this build's default. Otherwise
// the source is "file".
func TestPrintedDefaults(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "c.yaml")
	if err := os.WriteFile(file, []byte("window: 31 # default\nclients: 4\nnodes: 3 # default\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	code, out, errs := call(nil, "run", "--config", file, "--print-config")
	for _, want := range []string{"window: 31 # file\n", "clients: 4 # file\n", "nodes: 3 # default\n"} {
		if code != exitOK || !strings.Contains(out, want) {
			t.Errorf("exit %d, no %q: %s\n%s", code, want, errs, out)
		}
	}
}

// TestHelpFits checks that help texts can be wrapped to a narrow terminal without overlong lines, lost words or broken
// lists.
func TestHelpFits(t *testing.T) {
	t.Parallel()
	for _, cmd := range cli.Commands(newRoot(&cli.App{Err: &bytes.Buffer{}})) {
		narrow, wide := cli.Fill(cmd.Long, 80), cli.Fill(cmd.Long, 120)
		if !slices.Equal(strings.Fields(narrow), strings.Fields(cmd.Long)) || cli.Fill(narrow, 120) != wide {
			t.Errorf("%s: wrapping changed the words or the lists:\n%s\nwrapped:\n%s", cmd.CommandPath(),
				cmd.Long, narrow)
		}
		for line := range strings.Lines(narrow) {
			if len(line) > 81 && len(strings.Fields(line)) > 1 {
				t.Errorf("%s: too long: %s", cmd.CommandPath(), line)
			}
		}
	}
	const list = "words at\nthe start\n\n  a, b   one\n         two three\n  c      four\n\nend"
	if got, want := cli.Fill(list, 15),
		"words at the\nstart\n\n  a, b   one\n         two\n         three\n  c      four\n\nend"; got != want {
		t.Errorf("%s\nbut wanted\n%s", got, want)
	}
}
