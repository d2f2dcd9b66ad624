//go:build compat

package compat

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testrelease"
)

const (
	module  = "github.com/paxbench/paxbench"
	apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"
	root    = "../../.."
)

var run = testrelease.Run

// shareBuildCache adds -trimpath to every go command that the test starts, directly or through apidiff. Packages that
// are the same in two trees are then compiled only once, and later runs find the releases in the build cache.
func shareBuildCache(t *testing.T) {
	t.Setenv("GOFLAGS", strings.TrimSpace(run(t, root, "go", "env", "GOFLAGS"))+" -trimpath -buildvcs=false")
}

// TestReleases fails if the working tree has removed or changed a released name that accepted.txt does not list, or if
// accepted.txt lists a difference that no longer exists. It checks the additions likewise.
func TestReleases(t *testing.T) {
	shareBuildCache(t)
	trees := map[string]string{}
	for _, commit := range testrelease.Commits {
		trees[commit] = testrelease.Extract(t, commit)
	}
	bin := t.TempDir()
	t.Setenv("GOBIN", bin)
	run(t, bin, "go", "install", apidiff)
	tool := filepath.Join(bin, "apidiff")

	now := inspect(t, root, tool)
	var differences []string
	var old *surface
	for _, commit := range testrelease.Commits {
		old = inspect(t, trees[commit], tool)
		found := slices.Concat(throughAliases(apiChanges(t, tool, old.api, now.api), old, now), removed(old.names, now.names),
			removedFields(old, now))
		slices.Sort(found)
		found = slices.Compact(found)
		for _, d := range found {
			differences = append(differences, commit+" "+d)
		}
		t.Logf("%s: %d differences in the API and in %s", commit, len(found), old.summary())
	}

	accepted := readList(t, "accepted.txt")
	for _, d := range differences {
		if !slices.Contains(accepted, d) {
			t.Errorf("incompatible change: %s", d)
		}
	}
	if t.Failed() {
		t.Log("Restore these names, for example in a deprecated.go. If that is impossible, list them in accepted.txt and CHANGELOG.md.")
	}
	for _, entry := range accepted {
		if !slices.Contains(differences, entry) {
			t.Errorf("accepted.txt lists a difference that does not exist; remove it: %s", entry)
		}
	}
	checkAdditions(t, old, now)
}

// TestOldProgram builds a program against the first release, which proves that it uses that release's API. It then
// builds the same source against the working tree, runs it, and checks its reports.
func TestOldProgram(t *testing.T) {
	shareBuildCache(t)
	const commit, source = "994317a", "testdata/994317a"
	tree := testrelease.Extract(t, commit)
	if err := os.CopyFS(filepath.Join(tree, "program"), os.DirFS(source)); err != nil {
		t.Fatal(err)
	}
	run(t, tree, "go", "list", "-export", "./program") // compiles without linking

	dir := t.TempDir()
	binary := filepath.Join(dir, "program")
	run(t, source, "go", "build", "-o", binary, ".")
	out := run(t, dir, binary)
	for _, want := range []string{"THROUGHPUT", "paxbench sweep", "paxbench compare", `"kind": "compare"`,
		"safety: ok"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

// apiChanges returns the incompatible changes between two files that apidiff has written.
func apiChanges(t *testing.T, tool, old, now string) (changes []string) {
	short := strings.NewReplacer(module+"/", "", "- ./", "")
	for line := range strings.Lines(run(t, root, tool, "-m", "-incompatible", old, now)) {
		changes = append(changes, "api "+strings.TrimPrefix(short.Replace(strings.TrimSpace(line)), "- "))
	}
	return changes
}

var (
	typeChange = regexp.MustCompile(`^api ([\w/]+)\.\S+: changed from (.*) to (.*)$`)
	typeName   = regexp.MustCompile(`[\w/]*\.?\b[A-Z]\w*`)
)

// throughAliases corrects apidiff's changes for the types that are now aliases. apidiff reports such a type and each use
// of it, although programs compile unchanged, and it does not look inside the type. So throughAliases drops each change
// that only spells the same type differently, and adds one for each field or method that an alias has lost.
func throughAliases(changes []string, old, now *surface) []string {
	today := maps.Clone(now.aliases) // maps the name of a type in either tree to its name today
	for name, target := range old.aliases {
		if today[target] == "" {
			today[target] = cmp.Or(now.aliases[name], name)
		}
	}
	spell := func(pkg, text string) string {
		return typeName.ReplaceAllStringFunc(text, func(name string) string {
			if pkg != "" && !strings.Contains(name, ".") { // apidiff leaves out the package of the declaration
				name = pkg + "." + name
			}
			return cmp.Or(today[name], name)
		})
	}
	changes = slices.DeleteFunc(changes, func(change string) bool {
		m := typeChange.FindStringSubmatch(change)
		return m != nil && spell(m[1], m[2]) == spell(m[1], m[3])
	})
	for name := range now.aliases {
		for _, member := range old.members[name] {
			if !slices.ContainsFunc(now.members[name], func(m string) bool { return spell("", m) == spell("", member) }) {
				changes = append(changes, "member "+name+" "+member+": removed or changed")
			}
		}
	}
	return changes
}

// TestThroughAliases checks that only a true alias is accepted. A different type of the same name, or an alias of a type
// with other members, breaks programs.
func TestThroughAliases(t *testing.T) {
	old := &surface{members: map[string][]string{"a.T": {"Next *a.T", "Size int"}}}
	now := &surface{aliases: map[string]string{"a.T": "b.T"}, members: map[string][]string{"a.T": {"Next *b.T", "Size uint"}}}
	broken := []string{"api a.G: changed from func(U) to func(b.U)", "api a.H: changed from func(T) to func(*b.T)"}
	got := throughAliases(append([]string{"api a.T: changed from T to b.T", "api a.F: changed from func(T) to func(b.T)"},
		broken...), old, now)
	if want := append(broken, "member a.T Size int: removed or changed"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// removed returns a difference for each name that is in old but not in now.
func removed(old, now []string) (differences []string) {
	for _, name := range old {
		if !slices.Contains(now, name) {
			differences = append(differences, name+": removed or changed")
		}
	}
	return differences
}

// removedFields returns a difference for each JSON field that a struct has lost. Unexported and anonymous structs may
// be renamed or moved, so if no struct has the old name, the one that retains the most fields takes its place.
func removedFields(old, now *surface) (differences []string) {
	for _, s := range old.structs {
		candidates := now.structs
		if i := slices.IndexFunc(candidates, func(c jsonStruct) bool { return s.named && c.name == s.name }); i >= 0 {
			candidates = candidates[i : i+1]
		}
		lost := removed(s.fields, nil)
		for _, c := range candidates {
			if l := removed(s.fields, c.fields); len(l) < len(lost) {
				lost = l
			}
		}
		for _, field := range lost {
			differences = append(differences, "json "+s.name+" "+field)
		}
	}
	return differences
}

// readList returns the entries of a file. Each paragraph must begin with a comment that gives the reason.
func readList(t *testing.T, name string) (entries []string) {
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		if !strings.HasPrefix(paragraph, "# ") {
			t.Errorf("%s gives no reason for: %s", name, paragraph)
		}
		for line := range strings.SplitSeq(paragraph, "\n") {
			if !strings.HasPrefix(line, "#") {
				entries = append(entries, line)
			}
		}
	}
	return entries
}
