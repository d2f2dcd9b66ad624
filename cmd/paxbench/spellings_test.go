package main

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/spf13/pflag"
)

// tempConfig writes text to a file named settings.yaml and returns its path.
func tempConfig(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "settings.yaml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestSpellings checks that flags, the environment and configuration files all accept the same common spellings, and
// reject the ambiguous ones.
func TestSpellings(t *testing.T) {
	t.Setenv("HOME", "/home/me")
	const rejected = ""
	for _, c := range []struct{ flag, typed, want string }{
		{"no-probe", "yes", "true"}, {"no-probe", "On", "true"}, {"no-probe", "no", "false"},
		{"no-probe", "maybe", rejected},
		{"reads", "95%", "0.95"}, {"reads", "0.7 %", "0.007"}, {"reads", "0,95", rejected}, {"rate", "95%", rejected},
		{"keys", "1e6", "1000000"}, {"keys", "2.5E3", "2500"}, {"keys", "3.0", "3"}, {"keys", "1.5", rejected},
		{"keys", "1.000", rejected}, {"keys", "1e30", rejected}, {"seed", "9.007199254740993e15", "9007199254740993"},
		{"duration", "10 s", "10s"}, {"duration", "1d", "24h0m0s"}, {"duration", "1 0s", rejected},
		{"data-dir", "~/bench", "/home/me/bench"}, {"output", "~/r.json", "/home/me/r.json"},
		{"profile", "a/~", "'a/~'"},
		{"data-dir", "~you/bench", rejected},
		{"fault", "slow-link:all:latency=5ms,jitter=2ms@1s+1s", "['slow-link:all:latency=5ms,jitter=2ms@1s+1s']"},
	} {
		for source, given := range map[string]struct{ env, args []string }{
			"flag":        {args: []string{"--" + c.flag + "=" + c.typed}},
			"environment": {env: []string{cli.EnvName(c.flag) + "=" + c.typed}},
			"file":        {args: []string{"--config", tempConfig(t, c.flag+": "+c.typed+"\n")}},
		} {
			code, out, errs := call(given.env, append([]string{"run", "--print-config"}, given.args...)...)
			want := c.flag + ": " + c.want + " # " + source
			if c.want == rejected && code != exitUsage || c.want != rejected && !strings.Contains(out, want) {
				t.Errorf("%s %q from %s: exit %d, want %q: %s", c.flag, c.typed, source, code, c.want, errs)
			}
		}
	}
}

// TestListSpellings checks that lists in the environment are split only between elements, and that a file may write a
// comma-separated value as a YAML list.
func TestListSpellings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ command, env, file, want string }{
		{"run", "PAXBENCH_FAULT=slow-link:latency=5ms,jitter=2ms@1s+1s, kill@3s+1s", "",
			"fault: ['slow-link:latency=5ms,jitter=2ms@1s+1s', 'kill@3s+1s']"},
		{"run", "PAXBENCH_FAULT=", "", "fault: [] # environment"},
		{"run", "PAXBENCH_SLO=p50<1ms,p99<5ms", "", "slo: ['p50<1ms', 'p99<5ms']"},
		{"sweep", "PAXBENCH_VARY=fsync=never,interval=1ms,nodes=1,3", "",
			"vary: ['fsync=never,interval=1ms', 'nodes=1,3']"},
		{"status", "", "targets:\n  - 127.0.0.1:1\n  - 127.0.0.1:2\n", "targets: '127.0.0.1:1,127.0.0.1:2'"},
		{"run", "", "regions:\n  - 1-2=20ms\n  - 1-3=80ms\n", "regions: '1-2=20ms/1-3=80ms'"},
		{"run", "", "clients-at: [1, 3]\n", "clients-at: 1/3"},
		{"run", "", "value-size: [16, 1Ki]\n", "value-size: 'list:16,1Ki'"},
		{"serve", "", "quorum: [p1=4, p2=2]\n", "quorum: 'p1=4,p2=2'"},
		{"serve", "", "memory-budget: 512Mi\n", "memory-budget: 512MiB"},
		{"compare", "", "gate: [p50, p99]\n", "gate: 'p50,p99'"},
	} {
		_, out, errs := call([]string{c.env}, c.command, "--print-config", "--config", tempConfig(t, c.file))
		if !strings.Contains(out, c.want) {
			t.Errorf("%s with %q%q: want %q in:\n%s%s", c.command, c.env, c.file, c.want, out, errs)
		}
	}
}

// TestRegionsAsMapping checks that the error shows the right form if regions are written as a YAML mapping.
func TestRegionsAsMapping(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"regions:\n  - 1-2: 10ms\n", "regions:\n  1-2: 10ms\n  1-3: 20ms\n"} {
		code, _, errs := call(nil, "run", "--print-config", "--config", tempConfig(t, file))
		if code != cli.ExitUsage || !strings.Contains(errs, "'- 1-2=20ms'") {
			t.Errorf("%q: exit code %d: %s", file, code, errs)
		}
	}
}

// TestNoRawParserErrors feeds invalid values to every flag of every command, and checks that no error message of Go's
// own parsers reaches the user. It also fails if a new string flag is not classified as a path or as plain text.
func TestNoRawParserErrors(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	raw := regexp.MustCompile(`strconv|Parse[A-Z]|Atoi|invalid syntax|value out of range|time: |invalid argument`)
	notPaths := strings.Fields("a b name-a name-b listen http kv-http idempotency-key from-key from-position pprof node explore explore-only flags only host-dir peer-domain")
	const huge = "99999999999999999999999"
	junk := []string{
		"", "x", "-1", "1.5", huge, "1e999", "%", "x%", "1,x", "x=1", "x=a:1", "1=a:x", "p1=x,p2=" + huge, "set:x",
		"set:" + huge, "interval=x", "zipf:x", "list:x", "uniform:x..y", "p99<x", "failed<x", "kill:nodex@1s+1s",
		"kill@x+1s", "kill@1s+x", "overload:x=y@1s+1s", "slow-link:latency=x@1s+1s", "slow-link:bandwidth=x@1s+1s",
		"slow-link:latency=x", "partition:clients=x@1s+1s",
	}
	for _, cmd := range allCommands() {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if strings.HasPrefix(f.Value.Type(), "string") && !cli.Of(f).IsPath() && !slices.Contains(notPaths, f.Name) {
				t.Errorf("%s --%s: give it the Kind File or Dir, or add it to this test if it is not a path", cmd.CommandPath(), f.Name)
			}
			for _, value := range junk {
				cli.Override(cmd.Flags())
				if err := cmd.Flags().Set(f.Name, value); err != nil && raw.MatchString(cli.ExplainFlagError(err).Error()) {
					t.Errorf("%s: %v", cmd.CommandPath(), cli.ExplainFlagError(err))
				}
			}
		})
	}
}

// TestConfigLimits checks that a huge, deeply nested or self-expanding configuration file is rejected with a short
// message that names the file and the reason.
func TestConfigLimits(t *testing.T) {
	t.Parallel()
	var indented strings.Builder
	for i := range 100 {
		indented.WriteString(strings.Repeat(" ", i) + "a:\n")
	}
	for name, c := range map[string]struct{ text, want string }{
		"large":       {strings.Repeat("# comment\n", 30_000), "limit of 256 KiB"},
		"brackets":    {"slo: " + strings.Repeat("[", 100_000) + strings.Repeat("]", 100_000), "max depth of 8"},
		"braces":      {"slo: " + strings.Repeat("{a: ", 1000), "max depth of 8"},
		"dashes":      {"slo:\n" + strings.Repeat("- ", 1000) + "x\n", "max depth of 8"},
		"indentation": {indented.String(), "max depth of 8"},
		"documents":   {strings.Repeat("---\n", 20_000) + "nodez: 3\n", "line 20001: unknown setting"},
		"tag":         {"--- !!null [a]\n", "tags"},
		"long alias":  {"slo: *" + strings.Repeat("a", 10_000), "invalid YAML"},
		"aliases":     {"fault: &a [x, x]\nslo: [*a, *a]\n", "aliases"},
		"long key":    {strings.Repeat("k", 10_000) + ": 1\n", "unknown setting"},
	} {
		code, _, errs := call(nil, "run", "--print-config", "--config", tempConfig(t, c.text))
		if code != exitUsage || !strings.Contains(errs, c.want) || !strings.Contains(errs, "settings.yaml") ||
			len(errs) > 500 {
			t.Errorf("%s: exit %d, want %q in: %.600s", name, code, c.want, errs)
		}
	}
}

// TestConfigDocuments checks that no setting is lost in a file that is joined from several YAML documents.
func TestConfigDocuments(t *testing.T) {
	t.Parallel()
	for _, between := range []string{
		"---\n", "---\n---\n", "---\n# window: 32\n---\n", "...\n---\n...\n---\n", "--- ~\n---\n", "--- {}\n---\n",
		"---\r\n\r\n---\r\n", "...\n%YAML 1.1\n---\n",
	} {
		file := tempConfig(t, "---\nnode: 2\n"+between+"tls: certs/node-2\n---\n")
		code, out, errs := call(nil, "serve", "--print-config", "--config", file)
		if code != exitOK || !strings.Contains(out, "node: 2 ") || !strings.Contains(out, "tls: certs/node-2 ") {
			t.Errorf("with %q: exit %d\n%s%s", between, code, out, errs)
		}
	}
}

// TestBackupEntryLimit checks that restore does not read an oversized JSON entry into memory.
func TestBackupEntryLimit(t *testing.T) {
	t.Parallel()
	var archive bytes.Buffer
	if err := tar.NewWriter(&archive).WriteHeader(&tar.Header{Name: offline.EndEntry, Size: 1 << 32}); err != nil {
		t.Fatal(err)
	}
	if _, _, _, err := offline.ExtractBackup(&archive, t.TempDir(), 1); err == nil ||
		!strings.Contains(err.Error(), "limit of 1 MiB") {
		t.Errorf("got error %v, want the size limit", err)
	}
}

// TestExperimentsReadRunConfig checks that the output of "run --print-config" has the same effect on an experiment as
// passing the same flags directly, although the commands differ in their flags and defaults.
func TestExperimentsReadRunConfig(t *testing.T) {
	t.Parallel()
	_, printed, _ := call(nil, "run", "--nodes", "5", "--print-config")
	file := tempConfig(t, printed)
	for _, command := range []string{"sweep", "search", "compare", "failover", "metastability", "groups"} {
		_, want, _ := call(nil, command, "--nodes", "5", "--print-config")
		_, got, errs := call(nil, command, "--config", file, "--print-config")
		if got != strings.Replace(want, "# flag", "# file", 1) {
			t.Errorf("%s: got\n%s%s\nwant\n%s", command, got, errs, want)
		}
	}
}

// TestNoTerminalEscapes checks that control characters from file names, files, the environment and remote nodes are
// printed as visible text.
func TestNoTerminalEscapes(t *testing.T) {
	t.Parallel()
	const escapes = "\x1b[2J\u009b"
	check := func(what, text string) {
		t.Helper()
		if strings.ContainsAny(text, "\x1b\u009b") || !strings.Contains(text, "[2J") {
			t.Errorf("%s printed %q", what, text)
		}
	}
	for _, args := range [][]string{
		{"run", "--config", escapes}, {"verify", escapes}, {"wal", "verify", escapes},
		{"run", "--config", tempConfig(t, `output: "\e[2J/missing/run.json"`)},
		{"run", "--print-config", "--data-dir", escapes},
	} {
		_, out, errs := call(nil, args...)
		check(args[0], out+errs)
	}
	_, _, errs := call([]string{cli.EnvPrefix + escapes + "=1"}, "version")
	check("the warning about an unknown variable", errs)
}

// TestQuotedPatterns checks that a suggested command such as "rm -r DIR" quotes names that a shell would expand.
func TestQuotedPatterns(t *testing.T) {
	t.Parallel()
	if got, want := cli.Quoted([]string{"a[1]/b", "c?", "~d", "--rate=1"}), "'a[1]/b' 'c?' '~d' --rate=1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestDidYouMean checks that a simple typo gets a suggestion and an unrelated word gets none.
func TestDidYouMean(t *testing.T) {
	known := []string{"nodes", "inflight", "batch-bytes", "batch-delay"}
	for typed, want := range map[string]string{
		"node": `; did you mean "nodes"?`, "ndoes": `; did you mean "nodes"?`,
		"batch-byte": `; did you mean "batch-bytes"?`,
		"in-flight":  `; did you mean "inflight"?`, "batch": `; did you mean "batch-bytes" or "batch-delay"?`,
		"xyzzyplughfoo": "",
	} {
		if got := cli.DidYouMean(typed, known); got != want {
			t.Errorf("%s: %q, want %q", typed, got, want)
		}
	}
}

// TestNoneReplacesAList checks that a later flag can still override a wrapper script's list, or its "none".
func TestNoneReplacesAList(t *testing.T) {
	for _, pair := range [][2]string{{"none", "3"}, {"3", "none"}} {
		_, want, _ := call(nil, "run", "--print-config", "--auxiliary", pair[1])
		if _, got, errs := call(nil, "run", "--print-config", "--auxiliary", pair[0], "--auxiliary", pair[1]); got != want {
			t.Errorf("%q: %s%s", pair, got, errs)
		}
	}
}

// TestListsCanBeRepeated gives every flag that takes a comma-separated list twice. Dropping the first value would, for
// example, measure one host instead of three.
func TestListsCanBeRepeated(t *testing.T) {
	t.Parallel()
	pairs := map[string][2]string{"addresses": {"a:1", "b:2"}, "peers": {"1=a:1", "2=b:2"}, "ids": {"4", "5"},
		"numbers": {"4", "5"}, "names": {"a", "b"}, "roles": {"read", "write"}}
	for _, cmd := range allCommands() {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			pair, list := pairs[f.Value.Type()]
			if s := cli.Of(f); !list && !s.List {
				return
			} else if len(s.Suggest) > 1 {
				pair = [2]string(s.Suggest)
			}
			err := cmd.Flags().Parse([]string{"--" + f.Name, pair[0], "--" + f.Name, pair[1]})
			if want := pair[0] + "," + pair[1]; err != nil || f.Value.String() != want {
				t.Errorf("%s --%s is %q, want %q: %v", cmd.CommandPath(), f.Name, f.Value, want, err)
			}
		})
	}
	// A supervisor may append a corrected list to a node's command line.
	_, out, errs := call(nil, "serve", "--peers", "1=a:1,2=b:2", "--peers", "1=c:1,2=b:2,3=d:3", "--print-config")
	if want := "peers: '1=c:1,2=b:2,3=d:3'"; !strings.Contains(out, want) {
		t.Errorf("no %q in:\n%s%s", want, out, errs)
	}
}
