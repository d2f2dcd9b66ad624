package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// shown returns the commands in a document's sh code blocks.
func shown(t *testing.T, file string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	inside := false
	joined := strings.ReplaceAll(string(text), "\\\n", "") // as the shell does
	for line := range strings.SplitSeq(joined, "\n") {
		switch {
		case line == "```sh":
			inside = true
		case line == "```":
			inside = false
		case inside:
			if command, _, _ := strings.Cut(" "+line, " #"); strings.TrimSpace(command) != "" {
				lines = append(lines, strings.TrimSpace(command))
			}
		}
	}
	return lines
}

// TestProtocolCommands runs every command in docs/internals/protocol.md. A benchmark run may be invalid (exit code 6)
// on a busy machine, but it must pass its safety check.
func TestProtocolCommands(t *testing.T) {
	testutil.Long(t)
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	lines := shown(t, filepath.Join(root, "docs", "internals", "protocol.md"))
	if len(lines) < 15 {
		t.Fatalf("only %d commands are found", len(lines))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	t.Cleanup(cancel)
	for _, line := range lines {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			args, err := cli.Words(line)
			if err != nil {
				t.Fatal(err)
			}
			var cmd *exec.Cmd
			want := "ok "
			switch args[0] {
			case "go":
				cmd = exec.CommandContext(ctx, "go", args[1:]...)
				cmd.Dir = root
			case "paxbench":
				cmd = exec.CommandContext(ctx, program,
					append(args[1:], "-q", "--segment-bytes", "1MiB", "--allow-tmpfs", "--data-dir", t.TempDir())...)
				cmd.Dir = t.TempDir()
				want = "SAFETY    ok"
				if args[1] == "scenario" {
					want = "VERDICT"
				}
			default:
				t.Fatalf("what is %s?", args[0])
			}
			cmd.Env = append(plainEnv(os.Environ()), "NO_COLOR=1")
			out, err := cmd.CombinedOutput()
			code := cmd.ProcessState.ExitCode()
			if code != exitOK && (args[0] == "go" || code != exitInvalid) {
				t.Errorf("exit %d, %v\n%s", code, err, out)
			}
			if !strings.Contains(string(out), want) || strings.Contains(string(out), "no tests to run") {
				t.Errorf("%q is missing in:\n%s", want, out)
			}
		})
	}
}

// TestScenarioHoles runs the scenario on real processes. Its faults depend on how the engine pipelines and resends, so a
// change there could leave it without a hole to show.
func TestScenarioHoles(t *testing.T) {
	testutil.Long(t)
	cmd := exec.CommandContext(t.Context(), program, "scenario", "holes", "-q", "--allow-tmpfs", "--data-dir", t.TempDir())
	cmd.Dir = t.TempDir()
	cmd.Env = append(plainEnv(os.Environ()), "NO_COLOR=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "VERDICT   shown") {
		t.Errorf("%v\n%s", err, out)
	}
}
