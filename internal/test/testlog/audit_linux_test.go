package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// TestAudit checks that .ci/audit fails a job in which a test was skipped or never ran, unless the test passed in
// another step or is listed as an exception.
func TestAudit(t *testing.T) {
	audit, err := filepath.Abs("../../../.ci/audit")
	if err != nil {
		t.Fatal(err)
	}
	declare := func(name string) string { return "func " + name + "(t *testing.T) {}\n" }
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":         {Data: []byte("module m\n")},
		".ci/exceptions": {Data: []byte("nightly ./p TestNight slow\nskip ./p TestMay why\n")},
		"p/a_test.go":    {Data: []byte(declare("TestA") + declare("TestNight") + declare("TestMay"))},
	}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ job, events, want string }{
		{"run", "pass TestA,skip TestMay", ""},
		{"run", "long TestA,pass TestA", ""},
		{"run", "pass TestA,long TestNight", ""},
		{"nightly", "long TestNight", "./p TestNight never ran"},
		{"run", "pass TestNight", "./p TestA never ran"},
		{"run", "long TestA", "./p TestA was skipped"},
		{"run", "skip TestA/sub,pass TestA", "./p TestA/sub was skipped:    a_test.go:1: no root"},
		{"run", "pass TestA,skip TestMayNot", "./p TestMayNot was skipped"},
		{"nightly", "long TestA,pass TestNight", ""},
		{"nightly", "pass TestA", "./p TestNight never ran"},
		{"part", "pass TestA", ""},
		{"part", "skip TestNight", "./p TestNight was skipped"},
	} {
		var ledger []byte
		for e := range strings.SplitSeq(c.events, ",") {
			action, test, _ := strings.Cut(e, " ")
			if why := map[string]string{"skip": "no root", "long": "long test: "}[action]; why != "" {
				action = "skip"
				ledger = fmt.Appendf(ledger, `{"Action":"output","Package":"m/p","Test":%q,"Output":%q}`+"\n", test,
					"    a_test.go:1: "+why+"\n")
			}
			ledger = fmt.Appendf(ledger, `{"Action":%q,"Package":"m/p","Test":%q}`+"\n", action, test)
		}
		if err := os.WriteFile(filepath.Join(dir, "ledger"), ledger, 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(audit, c.job, "ledger")
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); (err == nil) != (c.want == "") || !strings.Contains(string(out), c.want) {
			t.Errorf("%s after %s: %v\n%s", c.job, c.events, err, out)
		}
	}
}
