package paxbench_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// files returns the contents, keyed by path, of every file with one of the given extensions. It skips .git and testdata
// directories.
func files(t *testing.T, extensions ...string) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			if name := d.Name(); d.IsDir() && (name == ".git" || name == "testdata") {
				return fs.SkipDir
			}
			return err
		}
		for _, ext := range extensions {
			if filepath.Ext(path) == ext {
				text, err := os.ReadFile(path)
				found[path] = string(text)
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// anchor returns the URL fragment that links to a Markdown heading.
func anchor(heading string) string {
	heading = regexp.MustCompile("[^a-z0-9 _-]").ReplaceAllString(strings.ToLower(heading), "")
	return strings.ReplaceAll(strings.TrimSpace(heading), " ", "-")
}

// leftOut reports whether path is in a nested module that this copy lacks, as a module download does.
func leftOut(path string) bool {
	return slices.ContainsFunc([]string{"results", "bench/peers", "bench/systems"}, func(module string) bool {
		_, err := os.Stat(module)
		return err != nil && strings.HasPrefix(path+"/", module+"/")
	})
}

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)\n```")

// Links and file names in pages and comments must resolve. This catches moved pages and renamed headings.
func TestLinksLeadSomewhere(t *testing.T) {
	pages := files(t, ".md")
	anchors := map[string]map[string]bool{}
	for path, text := range pages {
		anchors[path] = map[string]bool{}
		for _, h := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
			anchors[path][anchor(h[1])] = true
		}
	}
	for path, text := range pages {
		text = goBlock.ReplaceAllString(text, "") // a call of a generic function looks like a link
		for _, link := range regexp.MustCompile(`\]\(([^)\s]+)\)`).FindAllStringSubmatch(text, -1) {
			if strings.Contains(link[1], "://") {
				continue
			}
			file, at, _ := strings.Cut(link[1], "#")
			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}
			if _, err := os.Stat(target); err != nil && !leftOut(target) {
				t.Errorf("%s: %s is a broken link", path, link[0])
			} else if at != "" && anchors[target] != nil && !anchors[target][at] {
				t.Errorf("%s: %s: there is no such heading", path, link[0])
			}
		}
	}
	architecture := pages["docs/internals/architecture.md"] + pages["docs/internals/storage.md"] +
		pages["docs/internals/testing.md"]
	for _, name := range regexp.MustCompile("`([a-z_/]+\\.go)`").FindAllStringSubmatch(architecture, -1) {
		there := false
		for _, dir := range []string{".", "engine", "engine/internal", "cmd/paxbench"} {
			_, err := os.Stat(filepath.Join(dir, name[1]))
			there = there || err == nil
		}
		if !there {
			t.Errorf("docs/internals names %s, which does not exist", name[1])
		}
	}
	named := regexp.MustCompile(`\b[A-Za-z][A-Za-z0-9_./-]*\.md\b`)
	for path, text := range files(t, ".go", ".sh", ".txt") {
		if strings.HasSuffix(path, "_test.go") {
			continue // tests mention pages that they create themselves
		}
		text = strings.ReplaceAll(text, "%[1]s/", "") // strip the directory placeholder from paths of generated pages
		for _, name := range named.FindAllString(text, -1) {
			_, here := os.Stat(filepath.Join(filepath.Dir(path), name))
			_, made := os.Stat(filepath.Join("results", name))
			if _, top := os.Stat(name); top != nil && here != nil && made != nil && !leftOut(name) {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
	}
}

// Go code shown in a page must also appear, line for line, in an example. That guarantees that the code compiles.
func TestPagesShowCompiledCode(t *testing.T) {
	lines := func(text string) string {
		var all []string
		for line := range strings.SplitSeq(text, "\n") {
			all = append(all, strings.TrimSpace(line))
		}
		return strings.Join(all, "\n")
	}
	var sources []string
	for path, text := range files(t, ".go") {
		if strings.Contains(path, "example") {
			sources = append(sources, lines(text))
		}
	}
	found := 0
	for path, text := range files(t, ".md") {
		for _, code := range goBlock.FindAllStringSubmatch(text, -1) {
			found++
			compiled := false
			for _, source := range sources {
				compiled = compiled || strings.Contains(source, lines(code[1]))
			}
			if !compiled {
				t.Errorf("%s shows code that no Go file has:\n%s", path, code[1])
			}
		}
	}
	if found == 0 {
		t.Error("no page contains a Go code block")
	}
}

// go doc shows no methods for an alias of an internal type, and a mock that is generated from it does not compile.
func TestEngineHasNoInternalAliases(t *testing.T) {
	alias := regexp.MustCompile(`(?m)^(?:type |\t)[A-Z]\w* += (\w+)\.\w+$`)
	for path, text := range files(t, ".go") {
		for _, m := range alias.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat("engine/internal/" + m[1]); err == nil && filepath.Dir(path) == "engine" {
				t.Errorf("%s: %s: declare it in package api", path, m[0])
			}
		}
	}
}

// go doc shows no methods for an alias, so the comments of the interfaces that every user implements repeat them. This
// test fails if such a comment lacks a method or has an outdated signature.
func TestAliasesListTheirMethods(t *testing.T) {
	sources := files(t, ".go")
	method := regexp.MustCompile(`(?m)^\t[A-Z]\w*\(.*$`)
	for _, name := range []string{"StateMachine", "DiskStateMachine", "Snapshot"} {
		_, body, _ := strings.Cut(sources["engine/api/statemachine.go"], "\ntype "+name+" interface {")
		body, _, _ = strings.Cut(body, "\n}")
		want := method.FindAllString(body, -1)

		comment := regexp.MustCompile(`(//.*\n)+type ` + name + ` =`).FindString(sources["engine/aliases.go"])
		got := method.FindAllString(strings.ReplaceAll(comment, "\n//", "\n"), -1)
		if len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("the comment of engine.%s lists %q, want %q", name, got, want)
		}
	}
}
