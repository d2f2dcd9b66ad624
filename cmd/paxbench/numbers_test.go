package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/cli"
)

// TestNumbersAreWhatIsTyped checks that a number from a flag, the environment or a file is either read as a person
// would mean it or rejected. A misread number would make a run measure something other than what its label says.
func TestNumbersAreWhatIsTyped(t *testing.T) {
	t.Parallel()
	const refused = ""
	for _, c := range []struct{ flag, typed, want string }{
		{"window", "010", "10"}, {"window", "0016", "16"}, {"window", "08", "8"}, {"window", "0_10", "10"},
		{"window", "+5", "5"}, {"window", "+05", "5"},
		{"window", "0x10", "16"}, {"window", "0o20", "16"}, {"window", "١", refused}, {"window", "1 0", refused},
		{"window", "1,000", refused},
		{"ops", "1_000", "1000"}, {"ops", "01_000", "1000"}, {"seed", "0100", "100"}, {"nodes", "03", "3"},
		{"procs", "02", "2"},
		{"rate", "0100", "100"}, {"rate", "010.5", "10.5"}, {"rate", "1_000", "1000"}, {"rate", "١٠", refused},
		{"duration", "010s", "10s"}, {"duration", "+5s", "5s"}, {"duration", "1_000ms", refused},
		{"duration", "0x10s", refused}, {"duration", "١s", refused},
		{"batch-bytes", "010KiB", "10KiB"}, {"batch-bytes", "0016", "16B"}, {"batch-bytes", "0x10", refused},
		{"batch-bytes", "1_000", "1000B"}, {"batch-bytes", "١", refused},
	} {
		file := filepath.Join(t.TempDir(), "c.yaml")
		if err := os.WriteFile(file, []byte(c.flag+": "+c.typed+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		for from, run := range map[string]func() (int, string, string){
			"flag": func() (int, string, string) { return call(nil, "run", "--"+c.flag+"="+c.typed, "--print-config") },
			"environment": func() (int, string, string) {
				return call([]string{cli.EnvName(c.flag) + "=" + c.typed}, "run", "--print-config")
			},
			"file": func() (int, string, string) { return call(nil, "run", "--config", file, "--print-config") },
		} {
			code, out, errs := run()
			if c.want == refused {
				if code != exitUsage || !strings.Contains(errs, c.flag) && !strings.Contains(errs, cli.EnvName(c.flag)) {
					t.Errorf("%s %s by %s: exit %d, %s", c.flag, c.typed, from, code, errs)
				}
				continue
			}
			if want := c.flag + ": " + c.want + " # " + from; code != exitOK || !strings.Contains(out, want) {
				t.Errorf("%s %s by %s: exit %d, no %q: %s", c.flag, c.typed, from, code, want, errs)
			}
		}
	}
	// An earlier release read --cluster-id 010 as octal 8. Reading it as 10 now would silently select a different
	// cluster, so it is rejected.
	if code, _, errs := call(nil, "serve", "--cluster-id", "010", "--print-config"); code != exitUsage ||
		!strings.Contains(errs, "without the zeros") {
		t.Errorf("--cluster-id 010: exit %d, %s", code, errs)
	}
}
