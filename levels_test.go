package paxbench_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A level that is written as a number cannot be found from the table in internal/feature. Zero is allowed, because it
// means that there is no level.
func TestLevelsComeFromTheTable(t *testing.T) {
	number := regexp.MustCompile(`[lL]evel(Max|Supported|\(\))? *(:|[<>]|[<>=!]?=) *[1-9]`)
	check := func(file string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := os.ReadFile(file)
		for i, line := range strings.Split(string(text), "\n") {
			if code, _, _ := strings.Cut(line, "//"); number.MatchString(code) {
				t.Errorf("%s:%d: use a constant of package feature: %s", file, i+1, strings.TrimSpace(code))
			}
		}
		return err
	}
	for _, dir := range []string{"cmd", "engine", "internal", "wire"} {
		if err := filepath.WalkDir(dir, check); err != nil {
			t.Fatal(err)
		}
	}
}
