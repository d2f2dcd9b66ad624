package paxbench_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// floor is one layer of the module. A package is on the floor that lists its directory, or else its nearest parent.
type floor struct {
	name string
	dirs []string
}

// floors lists the floors from the top down, as docs/internals/architecture.md draws them. A package imports only its
// own floor and lower ones.
var floors = []floor{
	{"test", []string{"internal/test", "engine/internal/test"}},
	{"programs", []string{"cmd", "examples", "deploy"}},
	{"bench", []string{"bench"}},
	{"ops", in("internal", "ops", "cli", "faultdisk")},
	{"extensions", append(in("engine", "kv", "typed", "prom", "workload", "history", "enginetest", "sim"),
		in("internal", "explore", "linearizability")...)},
	{"engine", []string{"engine"}},
	{"stages", []string{"engine/internal"}},
	{"client", []string{"engine/client"}},
	{"adminapi", in("internal", "adminapi", "offline")},
	{"components", slices.Concat(
		in("engine", "api", "paxos", "wal", "snapshot", "transport"),
		in("engine/internal", "job", "lease", "memfs", "pacing", "results"))},
	{"remedy", []string{"internal/remedy"}},
	{"wire", []string{"wire", "batching"}},
	{"base", in("internal", "aligned", "await", "budget", "child", "clock", "feature", "fileutil", "hidden", "machine",
		"netutil", "plant", "render", "setting", "units", "userfile")},
}

// stages orders the packages in engine/internal, in rows from the top down. A package may import only from later rows.
// A package in no row is a helper: it may import other helpers, but no stage. To call upward, a stage declares an
// interface that package engine implements.
type stages [][]string

// stagesOf returns the order for the given packages. The duties need no entry: every package in engine/internal that
// imports package duty is one.
func stagesOf(module string, units []unit) stages {
	var duties []string
	for _, u := range units {
		if !u.test && path.Dir(u.dir) == "engine/internal" && slices.Contains(u.imports, module+"/engine/internal/duty") {
			duties = append(duties, u.dir)
		}
	}
	return stages{
		in("engine/internal", "inspect"),
		duties,
		in("engine/internal", "duty"),
		in("engine/internal", "admission"),
		in("engine/internal", "replica", "datadir", "measure"),
		in("engine/internal", "apply", "forward", "server"),
		in("engine/internal", "commit", "request", "session", "snapshotter"),
	}
}

// bans lists the imports that the floors allow but the design forbids. A package under a directory in from must not import
// a package under a directory in to. Imports within one directory of from are allowed, and tests are exempt.
var bans = []struct {
	from, to []string
	why      string
}{
	{in("engine", "wal", "snapshot", "transport"), in("engine", "api", "paxos", "wal", "snapshot", "transport"),
		"the log, the snapshots and the transport are independent of Paxos and of each other"},
	{in("engine/internal", "commit"), in("engine", "api", "paxos"),
		"group commit is independent of Paxos"},
	{[]string{"bench", "internal", "examples"}, in("engine", "sim"),
		"only the command runs the simulator"},
	{in("bench/internal", "fault", "host", "runner"),
		[]string{"engine", "internal/ops", "bench/cluster", "bench/internal/launch", "bench/internal/own"},
		"the runner, the hosts and the faults serve every system"},
	{[]string{"bench/system"}, []string{"bench", "engine", "internal", "wire", "batching"},
		"other projects implement its interfaces, and must not link ours"},
	{[]string{"internal/test/testcluster"}, []string{"bench", "internal/ops"},
		"engine/enginetest links it into users' tests"},
	{in("engine", "kv", "typed", "prom", "workload", "history", "enginetest"), in("engine/internal", "inspect"),
		"only tests and the simulator may look inside a node"},
	{[]string{"examples"}, []string{"internal"},
		"users copy the examples"},
}

// pure maps each deterministic package to the only packages that it may import. If one used a clock, a goroutine, a lock,
// I/O or randomness, a simulator run could not be replayed. Tests are exempt.
var pure = map[string][]string{
	"engine/paxos":            slices.Concat(pureImports, in("internal", "feature", "hidden", "remedy"), []string{"engine/internal/lease"}),
	"engine/internal/lease":   pureImports,
	"internal/remedy":         slices.Concat(pureImports, []string{"internal/feature"}),
	"internal/feature":        pureImports,
	"internal/hidden":         pureImports,
	"engine/internal/session": slices.Concat(pureImports, []string{"bufio", "container/list", "io", "engine/internal/results"}),
}

var pureImports = []string{
	"bytes", "cmp", "encoding/binary", "errors", "fmt", "hash/crc32", "iter", "maps", "math", "math/bits", "slices", "sort",
	"strconv", "strings", "unicode", "unicode/utf8", "wire", "internal/plant",
}

// modules maps each third-party module to the directories that may import it. This keeps a program that embeds the engine
// from linking a metrics library or a store that it has not chosen. Tests may import any module.
var modules = map[string][]string{
	"github.com/HdrHistogram/hdrhistogram-go": {"engine", "bench", "cmd"},
	"github.com/anishathalye/porcupine":       {"internal/linearizability"},
	"github.com/cockroachdb/pebble":           {"engine/kv/diskkv"},
	"github.com/hashicorp/yamux":              {"bench"},
	"github.com/klauspost/compress":           {"wire", "batching", "engine/snapshot", "engine/history", "engine/internal/test/released"},
	"github.com/prometheus/client_golang":     {"engine/prom", "internal/ops", "cmd"},
	"github.com/prometheus/procfs":            {"bench"},
	"github.com/spf13":                        {"cmd", "internal/cli", "internal/ops", "bench/commands"},
	"github.com/valyala":                      {"engine/transport"},
	"go.etcd.io/bbolt":                        {"examples"},
	"go.uber.org/atomic":                      {"wire", "batching", "engine", "bench", "internal", "cmd", "examples"},
	"go.yaml.in/yaml/v4":                      {"internal/cli"},
	"golang.org/x/perf":                       {"bench"},
	"golang.org/x/sync":                       {"internal/ops"},
	"golang.org/x/sys":                        {"engine", "internal", "bench", "cmd"},
	"golang.org/x/text":                       {"internal/userfile"},
	"k8s.io/api":                              {"deploy"}, // manifests.go is built in a module of its own
	"sigs.k8s.io/yaml":                        {"deploy"},
}

// in returns the paths of the named subdirectories of parent.
func in(parent string, names ...string) []string {
	var dirs []string
	for _, name := range names {
		dirs = append(dirs, path.Join(parent, name))
	}
	return dirs
}

// under reports whether dir is one of the parents, or below one.
func under(dir string, parents ...string) bool {
	return slices.ContainsFunc(parents, func(p string) bool { return strings.HasPrefix(dir+"/", p+"/") })
}

// unit holds the imports of one package's code, or of its tests.
type unit struct {
	dir     string // relative to the module root
	test    bool
	imports []string
}

// TestImportRules checks every import against the rules above, which would otherwise erode one import at a time.
//
// It parses the sources instead of asking "go list -deps". That covers the files of every operating system and build tag,
// and makes "go test" discard its cached result when an import changes.
func TestImportRules(t *testing.T) {
	module := modulePath(t)
	units := readUnits(t)
	if len(units) < 5 {
		t.Fatalf("only %d packages found", len(units))
	}
	order := stagesOf(module, units)
	for _, u := range units {
		for _, v := range violations(module, order, u) {
			t.Error(v)
		}
	}
}

// TestImportRulesCanFail checks the checker. A made-up import breaks each rule, and the allowed imports must pass.
func TestImportRulesCanFail(t *testing.T) {
	const code, test = false, true
	seesNode := []string{"m/engine/internal/duty"}
	order := stagesOf("m", []unit{
		{"engine/internal/newduty", code, seesNode},
		{"engine/internal/handover", code, seesNode},
		{"engine/internal/inspect", code, seesNode},
		{"engine/internal/flow", test, seesNode},
	})
	for _, c := range []struct {
		dir      string
		test     bool
		imported string
		want     string // a part of the violation, or empty if the import is allowed
	}{
		{"internal/units", code, "m/wire", "higher floor"},
		{"wire", code, "m/internal/machine", ""},
		{"wire", test, "m/engine", "higher floor"},
		{"engine/wal/vfs", code, "m/engine/internal/pacing", ""},
		{"engine/wal/vfs", code, "m/engine/internal/flow", "higher floor"},
		{"internal/adminapi", code, "m/engine", "higher floor"},
		{"engine/client", code, "m/engine/internal/server", "higher floor"},
		{"engine/internal/apply", code, "m/engine", "higher floor"},
		{"engine", code, "m/engine/kv", "higher floor"},
		{"engine", test, "m/engine/kv", ""},
		{"engine", test, "m/bench/load", "higher floor"},
		{"internal/ops/admin", code, "m/bench/internal/rounds", "higher floor"},
		{"bench", code, "m/cmd/paxbench", "higher floor"},
		{"cmd/paxbench", code, "m/internal/test/testutil", "higher floor"},
		{"engine", code, "m/internal/test/testcluster", "higher floor"},
		{"engine", test, "m/internal/test/testcluster", ""},
		{"engine/enginetest", code, "m/internal/test/testcluster", ""},
		{"internal/new", code, "fmt", "no floor"},
		{"bench", code, "m/util", "no floor"},

		{"engine/internal/replica", code, "m/engine/internal/apply", ""},
		{"engine/internal/apply", code, "m/engine/internal/replica", "stages"},
		{"engine/internal/server", code, "m/engine/internal/apply", "stages"},
		{"engine/internal/flow", code, "m/engine/internal/request", "stages"},
		{"engine/internal/newduty", code, "m/engine/internal/admission", ""},
		{"engine/internal/newduty", code, "m/engine/internal/handover", "stages"},
		{"engine/internal/admission", code, "m/engine/internal/newduty", "stages"},
		{"engine/internal/inspect", code, "m/engine/internal/newduty", ""},

		{"engine/wal", code, "m/engine/wal/vfs", ""},
		{"engine/wal", code, "m/engine/paxos", "independent"},
		{"engine/snapshot", code, "m/engine/transport", "independent"},
		{"engine/internal/commit", code, "m/engine/paxos", "independent"},
		{"bench/load", code, "m/engine/sim", "simulator"},
		{"internal/ops", code, "m/bench/load", "higher floor"},
		{"bench/internal/runner", code, "m/engine/client", "every system"},
		{"bench/system", code, "m/wire", "other projects"},
		{"internal/test/testcluster", code, "m/bench", "users' tests"},
		{"examples/bank", code, "m/internal/await", "copy"},

		{"engine/paxos", code, "fmt", ""},
		{"engine/paxos", code, "time", "pure"},
		{"engine/paxos", code, "m/internal/await", "pure"},
		{"engine/paxos", code, "golang.org/x/sys/unix", "pure"},
		{"engine/paxos/new", code, "sync", "pure"},
		{"engine/paxos", test, "time", ""},
		{"engine/internal/session", code, "sync/atomic", "pure"},

		{"bench", test, "sync/atomic", "go.uber.org/atomic"},
		{"engine/prom", code, "github.com/prometheus/client_golang/prometheus", ""},
		{"engine", code, "github.com/prometheus/client_golang/prometheus", "modules"},
		{"engine/kv", code, "github.com/cockroachdb/pebble", "modules"},
		{"bench", code, "example.org/new", "modules"},
		{"bench", test, "example.org/new", ""},
	} {
		got := strings.Join(violations("m", order, unit{c.dir, c.test, []string{c.imported}}), "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s imports %s: got %q, want %q", c.dir, c.imported, got, c.want)
		}
	}
}

// The drawing in the manual must show the floors that are enforced, in their order and with their directories.
func TestFloorsAreDrawn(t *testing.T) {
	page, err := os.ReadFile("docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	nextFloor := regexp.MustCompile(`\n(\| \w|\+-)`)
	rest := string(page)
	for _, f := range floors {
		_, after, ok := strings.Cut(rest, "\n| "+f.name+" ")
		if !ok {
			t.Fatalf("the floor %s is missing or out of order", f.name)
		}
		drawn := after
		if next := nextFloor.FindStringIndex(after); next != nil {
			drawn = after[:next[0]]
		}
		rest = after
		for _, dir := range f.dirs {
			if !strings.Contains(drawn, path.Base(dir)) {
				t.Errorf("the floor %s lacks %s", f.name, dir)
			}
		}
	}
}

// violations returns a line for each import of u that the rules do not allow.
func violations(module string, order stages, u unit) []string {
	if u.dir == "." {
		return nil
	}
	if floorOf(u.dir) < 0 {
		return []string{u.dir + " is on no floor; move it, or add it to floors"}
	}
	name := u.dir
	if u.test {
		name += " (test)"
	}
	var lines []string
	for _, imp := range u.imports {
		imp, ours := strings.CutPrefix(imp, module+"/")
		var why string
		switch {
		case !u.test && impure(u.dir, imp):
			why = "it must stay pure"
		case imp == "sync/atomic" && u.dir != "internal/aligned":
			why = "use go.uber.org/atomic, and internal/aligned for 64 bits"
		case ours:
			why = checkOurs(order, u, imp)
		case !u.test && !mayUseModule(u.dir, imp):
			why = "the table of modules does not allow it"
		}
		if why != "" {
			lines = append(lines, fmt.Sprintf("%s must not import %s: %s", name, imp, why))
		}
	}
	return lines
}

// checkOurs returns why u must not import the package in dir, or "" if it may.
func checkOurs(order stages, u unit, dir string) string {
	from, to := floorOf(u.dir), floorOf(dir)
	if to < 0 {
		return "that package is on no floor"
	}
	if to < from && !mayImportUpward(u, dir) {
		return fmt.Sprintf("%s is a higher floor than %s", floors[to].name, floors[from].name)
	}
	if u.test {
		return ""
	}
	if from == to && order.row(dir) < len(order) && order.row(dir) <= order.row(u.dir) {
		return "that breaks the order of the stages"
	}
	for _, ban := range bans {
		for _, parent := range ban.from {
			if under(u.dir, parent) && under(dir, ban.to...) && !under(dir, parent) {
				return ban.why
			}
		}
	}
	return ""
}

// mayImportUpward reports whether u may import dir from a higher floor. Tests may use the test helpers, and the engine's
// tests may use all of the engine, for example to test a client against a node. enginetest is itself a test helper.
func mayImportUpward(u unit, dir string) bool {
	if !u.test {
		return u.dir == "engine/enginetest" && dir == "internal/test/testcluster"
	}
	return under(dir, "internal/test") || under(u.dir, "engine") && under(dir, "engine")
}

// floorOf returns the index in floors of the package in dir, or -1 if it is on no floor.
func floorOf(dir string) int {
	for ; dir != "."; dir = path.Dir(dir) {
		if i := slices.IndexFunc(floors, func(f floor) bool { return slices.Contains(f.dirs, dir) }); i >= 0 {
			return i
		}
	}
	return -1
}

// row returns the first row that has the package in dir, or len(s) if none has it.
func (s stages) row(dir string) int {
	for i, row := range s {
		if slices.Contains(row, dir) {
			return i
		}
	}
	return len(s)
}

// impure reports whether the table pure forbids the package in dir to import imp.
func impure(dir, imp string) bool {
	for parent, allowed := range pure {
		if under(dir, parent) {
			return !under(imp, parent) && !slices.Contains(allowed, imp)
		}
	}
	return false
}

// mayUseModule reports whether the package in dir may import imp, which is in the standard library or another module.
func mayUseModule(dir, imp string) bool {
	if first, _, _ := strings.Cut(imp, "/"); !strings.Contains(first, ".") {
		return true
	}
	for module, users := range modules {
		if under(imp, module) {
			return under(dir, users...)
		}
	}
	return false
}

// readUnits parses the imports of every Go file in the module, regardless of build tags. It skips nested modules.
func readUnits(t *testing.T) []unit {
	byKey := map[string]*unit{}
	err := filepath.WalkDir(".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			_, err := os.Stat(filepath.Join(file, "go.mod"))
			name := d.Name()
			if file != "." && (err == nil || name == "testdata" || name[0] == '.' || name[0] == '_') {
				return fs.SkipDir
			}
			return nil
		}
		if filepath.Ext(file) != ".go" {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		u := unit{dir: path.Dir(filepath.ToSlash(file)), test: strings.HasSuffix(file, "_test.go")}
		key := fmt.Sprint(u.dir, u.test)
		if byKey[key] == nil {
			byKey[key] = &u
		}
		for _, imp := range f.Imports {
			name, err := strconv.Unquote(imp.Path.Value)
			if err != nil {
				return err
			}
			if p := byKey[key]; !slices.Contains(p.imports, name) {
				p.imports = append(p.imports, name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	units := make([]unit, 0, len(byKey))
	for _, u := range byKey {
		units = append(units, *u)
	}
	slices.SortFunc(units, func(a, b unit) int { return strings.Compare(a.dir, b.dir) })
	return units
}

func modulePath(t *testing.T) string {
	text, err := os.ReadFile("go.mod")
	if err != nil {
		t.Fatal(err)
	}
	first, _, _ := strings.Cut(string(text), "\n")
	module, ok := strings.CutPrefix(first, "module ")
	if !ok {
		t.Fatalf("go.mod begins with %q", first)
	}
	return strings.TrimSpace(module)
}
