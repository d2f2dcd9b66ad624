package paxbench_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// layers lists the allowed imports: cmd -> bench -> engine -> {replica, server, recovery, sched} -> apply -> {request,
// commit, session, snapshotter} -> {paxos, wal, snapshot, transport} -> batching -> wire.
// Every import of every package is checked against this table.
//
// A layer is a directory with its subdirectories, except those that are layers themselves. Packages in the same layer
// may always import each other.
var layers = map[string]layer{
	"internal/base/huge":    {closed: true},
	"internal/base/await":   {closed: true}, // see mayImport
	"internal/base/budget":  {closed: true},
	"internal/base/owner":   {closed: true},
	"internal/test/testbin": {closed: true},
	"wire":                  {imports: []string{"internal/base/huge"}},
	"batching":              {imports: []string{"wire"}},

	"engine/paxos":              {imports: []string{"wire"}, std: pure, closed: true},
	"engine/paxos/conform":      {closed: true},
	"engine/internal/transient": {closed: true},
	"engine/internal/unlink":    {},
	"engine/internal/clock":     {},
	"engine/wal": {imports: []string{"internal/base/huge", "internal/base/owner", "engine/internal/transient",
		"engine/internal/unlink", "batching", "wire"}},
	"engine/snapshot": {imports: []string{"engine/internal/transient", "engine/internal/unlink", "batching",
		"wire", "internal/base/owner"}},
	"engine/transport":       {imports: []string{"engine/internal/clock", "engine/internal/pipe", "internal/base/openfiles", "batching", "wire"}},
	"engine/internal":        {imports: []string{"engine/internal/level", "engine/transport", "engine/wal", "internal/base/owner", "wire"}},
	"engine/internal/commit": {imports: []string{"engine/wal", "batching", "wire"}, closed: true},
	"engine/internal/pipe":   {closed: true},
	"engine/internal/flow":   {imports: []string{"engine/internal/aligned", "wire"}, closed: true},
	"engine/internal/snapshotter": {imports: []string{"engine/api", "engine/internal/transient", "engine/snapshot", "batching",
		"engine/internal/flow", "wire"}, closed: true},
	"engine/internal/session": {imports: []string{"engine/internal/results", "wire"},
		std: slices.Concat(pure, []string{"bufio", "container/list", "io"}), closed: true},
	"engine/internal/aligned": {},
	"engine/internal/notice":  {imports: []string{"engine/api"}, closed: true},
	"engine/internal/upkeep":  {closed: true},
	"engine/internal/linger":  {closed: true},
	"engine/internal/level":   {closed: true},
	"engine/internal/codec":   {imports: []string{"engine/internal/fields"}, closed: true},
	"engine/typed":            {imports: []string{"engine", "engine/internal/codec", "engine/internal/fields", "wire"}, closed: true},
	"engine/workload":         {imports: []string{"engine", "wire"}, closed: true},
	"engine/enginetest": {imports: []string{"engine/workload", "engine/internal/upkeep",
		"engine", "engine/paxos", "engine/internal/clock", "engine/transport",
		"internal/base/machine", "internal/test/testcluster", "wire"}, closed: true},
	"engine/internal/sched":    {imports: []string{"batching"}, closed: true},
	"engine/internal/liveness": {imports: []string{"wire"}},
	"engine/internal/job":      {imports: []string{"wire"}, closed: true},
	"internal/base/hidden":     {closed: true},
	"engine/internal/fields":   {closed: true},
	"engine/internal/results":  {imports: []string{"wire"}, closed: true},
	"engine/api": {imports: []string{"internal/base/hidden", "engine/internal/results", "engine/paxos", "wire"},
		closed: true},
	"engine/internal/request": {imports: []string{"engine/api", "internal/base/hidden", "engine/internal/aligned",
		"engine/paxos", "wire"}},
	"engine/internal/apply": {imports: []string{"engine/internal/upkeep", "engine/internal/request", "engine/internal/session",
		"engine/api", "internal/base/hidden", "engine/internal/results",
		"engine/internal/snapshotter", "engine/internal/aligned", "engine/paxos", "engine/snapshot", "internal/adminapi/health",
		"engine/internal/transient", "engine/internal/level", "batching", "wire"}},
	"engine/internal/replica": {imports: []string{"engine/internal/apply", "internal/base/huge",
		"engine/api", "engine/internal/request",
		"engine/internal/commit", "engine/internal/snapshotter", "engine/internal/aligned", "engine/internal/transient",
		"engine/internal/notice", "engine/internal/linger", "engine/internal/flow",
		"engine/paxos", "batching", "wire"}},
	"engine/internal/forward": {imports: []string{"engine/api", "engine/internal/request", "engine/internal/linger",
		"engine/internal/aligned", "batching", "wire"}},
	"engine/internal/server": {imports: []string{"engine/internal/request", "engine/internal/aligned", "engine/paxos",
		"engine/api", "engine/snapshot", "engine/transport", "internal/adminapi/health", "internal/adminapi/reconfig", "wire",
		"engine/internal/notice"}},
	"engine/internal/join": {imports: []string{"engine/api", "engine/client", "internal/adminapi/reconfig", "wire"}},
	"engine/internal/recovery": {imports: []string{"engine/internal", "engine/internal/apply",
		"engine/internal/session", "engine/internal/snapshotter", "engine/internal/transient", "engine/paxos",
		"engine/api", "internal/base/hidden", "engine/wal", "engine/snapshot", "engine/transport", "internal/adminapi/newdir",
		"wire"},
		closed: true},
	"engine/internal/admission": {imports: []string{"engine/internal", "engine/internal/recovery",
		"engine/internal/replica", "engine/paxos", "engine/transport", "engine/wal", "internal/adminapi/health", "wire"}, closed: true},
	"engine": {imports: []string{"engine/internal", "engine/internal/commit", "engine/internal/aligned",
		"engine/internal/flow", "engine/internal/admission", "engine/internal/level",
		"engine/internal/sched", "engine/internal/liveness", "engine/internal/request", "engine/internal/apply",
		"engine/internal/replica", "engine/internal/server", "engine/internal/recovery", "internal/adminapi/backupfile",
		"engine/api", "engine/internal/job", "engine/internal/upkeep", "engine/internal/forward", "engine/internal/clock",
		"engine/internal/session", "engine/internal/snapshotter", "engine/paxos", "engine/wal", "engine/snapshot",
		"engine/transport", "engine/internal/transient", "internal/adminapi/health", "internal/adminapi/newdir", "internal/adminapi/reconfig",
		"engine/internal/join", "batching", "wire"}},
	"engine/kv": {imports: []string{"internal/base/huge", "engine/internal/fields", "engine", "engine/kv/internal",
		"engine/internal/upkeep", "engine/internal/notice", "batching", "wire"}, closed: true},
	"engine/kv/internal": {imports: []string{"engine/internal/fields", "engine/internal/upkeep", "wire"}, closed: true},
	"engine/kv/diskkv": {imports: []string{"engine", "engine/kv", "engine/kv/internal", "engine/snapshot",
		"engine/internal/clock", "engine/internal/transient", "engine/internal/upkeep", "internal/base/openfiles",
		"engine/internal/fields", "engine/internal/unlink", "internal/base/owner", "wire"}},
	"engine/kv/kvclient": {imports: []string{"engine", "engine/kv", "engine/client", "engine/kv/internal",
		"engine/internal/notice", "engine/internal/clock", "wire"}, closed: true},
	"internal/ops/kvhttp": {imports: []string{"engine", "engine/kv/kvclient", "engine/transport", "internal/base/openfiles",
		"internal/base/await", "engine/kv", "wire"}},
	"internal/ops/nodehttp": {imports: []string{"engine", "engine/prom", "internal/ops/httpserver",
		"internal/ops/kvhttp", "wire"}},
	"engine/prom": {imports: []string{"engine"}},
	"engine/client": {imports: []string{"internal/adminapi/census", "engine/api", "engine/internal/job", "engine/internal/clock",
		"engine/transport", "batching", "wire"}},
	"engine/history": {imports: []string{"engine/internal/fields", "engine/kv", "wire"}},
	"engine/sim": {imports: []string{"engine/internal/replica", "engine/internal/upkeep", "engine/internal/pipe",
		"engine", "engine/paxos", "engine/wal", "engine/snapshot", "engine/transport", "engine/kv", "engine/client",
		"engine/history", "engine/internal/snapshotter", "engine/internal/recovery", "engine/internal", "batching", "wire"}},

	"internal/test/compat": {imports: []string{"internal/test/testrelease"}, closed: true},
	"internal/test/monkey": {imports: []string{"engine/client", "engine/kv", "engine/kv/kvclient", "engine/transport", "wire",
		"engine/wal", "bench", "internal/test/testbin", "internal/test/testrelease"}, closed: true},
	"internal/test/mutate":      {closed: true},
	"internal/test/testrelease": {closed: true},
	"internal/test/testalloc":   {closed: true},
	"internal/test/testlong":    {closed: true},
	"internal/base/bounded":     {closed: true},
	"internal/adminapi/newdir":  {imports: []string{"engine/wal", "internal/base/owner"}, closed: true},
	"internal/adminapi/backupfile": {imports: []string{"engine/api", "engine/snapshot", "internal/base/bounded", "wire"},
		closed: true},
	"internal/adminapi/reconfig": {imports: []string{"engine/api", "engine/paxos", "wire"}, closed: true},
	"internal/adminapi/census":   {imports: []string{"wire"}, closed: true},
	"internal/bench/rounds":      {closed: true},
	"internal/base/child":        {closed: true},
	"internal/ops/lockrun":       {imports: []string{"internal/base/child"}, closed: true},
	"internal/base/openfiles":    {},
	"internal/ops/httpserver":    {imports: []string{"internal/base/openfiles"}},
	"internal/base/plaintext":    {},
	"internal/base/buildinfo":    {closed: true},
	"internal/base/setting":      {closed: true},
	"internal/base/units":        {closed: true},
	"internal/base/machine":      {},
	"internal/base/outfile":      {},
	"internal/base/tabular":      {imports: []string{"internal/base/plaintext"}, closed: true},
	"internal/ops/faultdisk":     {imports: []string{"engine/snapshot", "engine/wal"}},
	"internal/adminapi/health":   {imports: []string{"wire"}, closed: true},
	"internal/test/testlog":      {closed: true},
	"internal/test/testcluster":  {imports: []string{"engine/transport", "wire"}, closed: true}, // for tests alone

	"bench":        {imports: benchImports},
	"bench/system": {closed: true},
	// These hold the engine's side of the benchmark. They are layers so that the three below cannot import them.
	"bench/cluster":         {imports: benchImports},
	"bench/internal/launch": {imports: benchImports},
	"bench/internal/own":    {imports: benchImports},
	// These three serve every system, so they must not import the engine.
	"bench/internal/host":  {imports: []string{"bench", "internal/base/machine", "internal/base/child"}},
	"bench/internal/fault": {imports: []string{"bench", "bench/internal/host", "internal/base/units", "wire"}},
	"bench/internal/runner": {imports: []string{"bench", "bench/internal/host", "bench/internal/fault",
		"internal/base/machine", "internal/bench/rounds", "wire"}},

	"internal/bench/points":  {imports: []string{"bench", "internal/base/setting"}, closed: true},
	"internal/bench/publish": {imports: []string{"bench", "internal/bench/points", "internal/base/bounded"}, closed: true},
	"internal/bench/sides":   {imports: []string{"bench", "bench/cluster", "internal/base/child"}, closed: true},
	"internal/bench/systems": {imports: []string{"bench", "bench/cluster", "bench/system", "internal/bench/rounds",
		"internal/base/setting", "internal/base/units"},
		closed: true}, // cmd cannot import bench/internal
	"internal/ops/admin": {imports: []string{"internal/base/units", "engine", "engine/client", "engine/paxos", "engine/transport", "wire",
		"internal/adminapi/census"}, closed: true},
	"internal/ops/diagnose": {imports: []string{"engine", "engine/client", "engine/transport", "internal/ops/admin",
		"internal/adminapi/health", "internal/base/plaintext", "internal/base/tabular", "internal/base/units", "wire"}, closed: true},
	"internal/ops/remedy": {imports: []string{"engine", "engine/wal", "internal/ops/admin", "internal/ops/nodeconfig", "wire"},
		closed: true},
	"internal/ops/datadir": {imports: []string{"engine", "engine/kv/diskkv", "engine/snapshot", "engine/wal",
		"internal/ops/remedy", "internal/base/units", "wire"}, closed: true},
	"internal/ops/certdir": {imports: []string{"engine/transport", "internal/ops/diagnose", "wire"}, closed: true},
	"internal/ops/members": {imports: []string{"engine", "engine/client", "internal/ops/admin", "internal/adminapi/reconfig",
		"engine/transport", "internal/base/units", "wire"}, closed: true},
	"internal/ops/backup": {imports: []string{"engine", "engine/client", "engine/snapshot", "internal/ops/admin",
		"internal/adminapi/backupfile", "internal/adminapi/health", "internal/ops/nodeconfig", "internal/base/units", "wire"}, closed: true},
	"internal/ops/nodeconfig": {imports: []string{"engine", "engine/kv", "engine/kv/diskkv", "engine/paxos",
		"engine/snapshot", "engine/transport", "engine/wal", "internal/ops/admin", "internal/base/buildinfo",
		"internal/ops/faultdisk", "internal/base/machine", "internal/base/setting", "wire"}, closed: true},

	// Only measure and main may import bench: a change to the benchmark must not change how a production node runs.
	"cmd": {imports: append([]string{"cmd/paxbench/internal/operate", "cmd/paxbench/internal/kv", "internal/base/child",
		"bench", "bench/cluster",
		"internal/bench/systems", "internal/bench/sides", "internal/bench/points", "internal/bench/publish",
		"engine/history", "engine/sim"}, operatorImports...)},
	"cmd/paxbench/internal/operate": {imports: operatorImports},
	"cmd/paxbench/internal/kv":      {imports: operatorImports},
	"cmd/paxbench/internal/cli":     {imports: operatorImports},

	"deploy":   {},                                                                       // manifests.go has modules of its own
	"examples": {imports: []string{"engine", "engine/enginetest", "wire"}, closed: true}, // users copy these, so they must be self-contained
	"examples/adapter": {imports: []string{"bench", "bench/cluster", "bench/system", "engine", "engine/client",
		"engine/history", "engine/kv/kvclient", "internal/test/testbin"}, closed: true},
	"examples/bank":     {imports: []string{"bench", "bench/cluster", "engine", "engine/workload", "wire"}, closed: true},
	"examples/counters": {imports: []string{"bench", "engine", "engine/enginetest", "engine/typed", "wire"}, closed: true},
}

var operatorImports = []string{
	"cmd/paxbench/internal/cli", "engine", "engine/prom", "engine/wal", "engine/snapshot", "engine/transport", "engine/kv",
	"engine/client", "engine/kv/diskkv", "engine/kv/kvclient", "internal/ops/kvhttp", "internal/ops/nodehttp", "internal/ops/lockrun",
	"batching", "wire", "internal/base/bounded", "internal/adminapi/health", "internal/adminapi/newdir",
	"internal/ops/diagnose", "internal/ops/members", "internal/ops/backup", "internal/ops/remedy", "internal/ops/datadir", "internal/ops/certdir",
	"internal/base/plaintext", "internal/adminapi/backupfile", "internal/ops/admin", "internal/ops/nodeconfig", "internal/base/buildinfo",
	"internal/ops/faultdisk", "internal/base/outfile", "internal/base/tabular", "internal/base/units",
	"internal/base/machine", "internal/adminapi/reconfig", "internal/base/setting",
}

var benchImports = []string{
	"engine", "engine/paxos", "engine/wal", "engine/snapshot", "engine/transport", "engine/kv", "engine/client",
	"engine/history", "engine/kv/diskkv", "internal/base/openfiles", "engine/workload", "internal/ops/members",
	"batching", "wire", "internal/base/bounded", "internal/base/plaintext", "internal/ops/admin", "internal/ops/nodeconfig",
	"internal/base/buildinfo", "internal/ops/faultdisk", "internal/base/outfile", "internal/base/tabular", "internal/base/units", "internal/bench/systems",
	"internal/base/machine", "internal/bench/rounds", "internal/base/child", "internal/base/setting",
	"bench", "bench/cluster", "bench/internal/launch", "bench/internal/own", "bench/internal/host",
	"bench/internal/fault", "bench/internal/runner", "bench/system",
}

// benchDirs hold the benchmark. Only benchUsers may import it, whatever layers says, so that nothing else under internal
// can link it into a node.
var (
	benchDirs  = []string{"bench", "internal/bench"}
	benchUsers = append([]string{"cmd", "examples"}, benchDirs...)
)

// under reports whether dir is one of the parents, or below one.
func under(dir string, parents ...string) bool {
	return slices.ContainsFunc(parents, func(p string) bool { return strings.HasPrefix(dir+"/", p+"/") })
}

// layer lists what the packages in a directory may import.
type layer struct {
	imports []string // other layers
	std     []string // allowed standard library packages, or nil to allow all
	closed  bool     // forbids imports from other modules
}

// pure lists the standard library packages that the core may use. It excludes time, os, net, sync, math/rand, log and
// context. With any of them the core would no longer be a function of its inputs, and a simulator run could not be
// replayed. The core's tests are exempt.
var pure = []string{
	"bytes", "cmp", "encoding/binary", "errors", "fmt", "hash/crc32", "iter", "maps", "math", "math/bits",
	"slices", "sort",
	"strconv", "strings", "unicode", "unicode/utf8",
}

// monitors lists the layers that may import the Prometheus client. Programs that embed the engine choose their own
// metrics library.
var monitors = []string{"internal/ops/kvhttp", "engine/prom", "internal/ops/nodehttp", "cmd"}

// unit holds the imports of one package's code, or of its tests.
type unit struct {
	dir     string // relative to the module root
	test    bool
	imports []string
}

// TestImportRules checks every import against the table of layers, which would otherwise erode one import at a time.
//
// The sources are parsed, and "go list -deps" is not asked: so files of other systems and build tags are seen too, and
// the test's result is not taken from the cache after an import has changed.
func TestImportRules(t *testing.T) {
	module := modulePath(t)
	units := readUnits(t)
	if len(units) < 5 {
		t.Fatalf("only %d packages found", len(units))
	}
	for _, v := range violations(module, units) {
		t.Error(v)
	}
}

// TestImportRulesCanFail checks the checker. A made-up import breaks each rule, and the allowed imports next to it must
// pass.
func TestImportRulesCanFail(t *testing.T) {
	const m = "example.org/m"
	for _, c := range []struct {
		what string
		u    unit
		bad  int
	}{
		{"the leaf imports upwards",
			unit{"wire", false, []string{"sync", "github.com/klauspost/compress/s2", m + "/batching"}}, 1},
		{"the engine needs a monitoring system", unit{"engine", false,
			[]string{"github.com/prometheus/client_golang/prometheus", "golang.org/x/sys/unix"}}, 1},
		{"the leaf's test imports upwards", unit{"wire", true, []string{"testing", m + "/wire", m + "/engine"}}, 1},
		{"batching imports the engine", unit{"batching", false, []string{m + "/wire", "time", m + "/engine"}}, 1},
		{"the core asks the time", unit{"engine/paxos", false, []string{"fmt", "time", m + "/wire"}}, 1},
		{"the core does all that it must not", unit{"engine/paxos", false,
			[]string{"os", "net", "sync", "math/rand/v2", "log/slog", "context", "sync/atomic"}}, 7},
		{"the core's tests may", unit{"engine/paxos", true,
			[]string{"os", "testing", "example.org/datadriven", m + "/engine/sim"}}, 0},
		{"the core uses another module", unit{"engine/paxos", false, []string{"example.org/sets"}}, 1},
		{"the core batches", unit{"engine/paxos", false, []string{m + "/batching"}}, 1},
		{"the log knows Paxos", unit{"engine/wal", false, []string{m + "/wire", m + "/engine/paxos"}}, 1},
		{"below a layer", unit{"engine/wal/vfs", false, []string{m + "/engine/wal", m + "/engine/snapshot"}}, 1},
		{"the sessions read a clock",
			unit{"engine/internal/session", false, []string{"io", "time", m + "/wire", m + "/engine/wal"}}, 2},
		{"the group commit knows Paxos",
			unit{"engine/internal/commit", false, []string{"sync", m + "/engine/wal", m + "/engine/paxos"}}, 1},
		{"the applier knows the loop", unit{"engine/internal/apply", false,
			[]string{m + "/engine/internal/request", m + "/engine/internal/replica", m + "/engine"}}, 2},
		{"the server reaches into a group", unit{"engine/internal/server", false,
			[]string{m + "/engine/internal/replica", m + "/engine/internal/apply"}}, 2},
		{"siblings", unit{"engine/snapshot", false, []string{m + "/engine/wal", m + "/engine/transport"}}, 2},
		{"the engine knows its load", unit{"engine", false, []string{m + "/engine/wal", m + "/bench/load"}}, 1},
		{"the engine starts test clusters", unit{"engine", false, []string{m + "/internal/test/testcluster"}}, 1},
		{"its tests may", unit{"engine", true, []string{m + "/internal/test/testcluster"}}, 0},
		{"the engine's test knows its load", unit{"engine", true, []string{m + "/engine/kv", m + "/bench/load"}}, 1},
		{"the engine knows its state machine", unit{"engine", false, []string{m + "/engine/kv"}}, 1},
		{"the client is linked with the engine", unit{"engine/client", false, []string{m + "/engine"}}, 1},
		{"the bench runs the simulator",
			unit{"bench/load", false, []string{m + "/bench/env", m + "/engine/kv", m + "/engine/sim"}}, 1},
		{"the history's judge knows the simulator",
			unit{"engine/history/judge", false, []string{m + "/engine/history", m + "/engine/sim"}}, 1},
		{"the runner knows the engine", unit{"bench/internal/runner", false,
			[]string{m + "/bench/load", m + "/engine", m + "/bench/internal/own", m + "/internal/ops/admin"}}, 3},
		{"the faults know the engine", unit{"bench/internal/fault", false,
			[]string{m + "/bench/internal/host", m + "/engine/client", m + "/bench/internal/launch"}}, 2},
		{"the hosts know the engine", unit{"bench/internal/host", false, []string{m + "/engine/wal", m + "/wire"}}, 2},
		{"the bench imports the command", unit{"bench", false, []string{m + "/cmd/paxbench"}}, 1},
		{"the command", unit{"cmd/paxbench", false,
			[]string{m + "/bench/load", m + "/engine/sim", "example.org/cli"}}, 0},
		{"an operator's command knows the benchmark",
			unit{"cmd/paxbench/internal/operate", false, []string{m + "/engine", m + "/bench/load"}}, 1},
		{"the command reaches into the core", unit{"cmd/paxbench", false, []string{m + "/engine/paxos"}}, 1},
		{"a new layer of the engine", unit{"engine/lease", false, []string{m + "/wire"}}, 1},
		{"a layer without a rule", unit{"util", false, []string{m + "/wire"}}, 1},
		{"an import of a layer without a rule", unit{"bench", false, []string{m + "/util"}}, 1},
		{"the module's root", unit{".", true, []string{"go/parser"}}, 0},
	} {
		if got := violations(m, []unit{c.u}); len(got) != c.bad {
			t.Errorf("%s: %d violations, want %d: %q", c.what, len(got), c.bad, got)
		}
	}
}

// TestInternalCannotImportBench checks that an entry in layers is not enough to let a shared package use the benchmark.
func TestInternalCannotImportBench(t *testing.T) {
	layers["internal/new"] = layer{imports: []string{"bench", "internal/bench/systems"}}
	defer delete(layers, "internal/new")
	u := unit{"internal/new", false, []string{"m/bench/load", "m/internal/bench/systems"}}
	if got := violations("m", []unit{u}); len(got) != 2 {
		t.Errorf("got %q", got)
	}
}

// violations returns a line for each import that the rules do not allow.
func violations(module string, units []unit) (lines []string) {
	bad := func(u unit, format string, args ...any) {
		what := u.dir
		if u.test {
			what += " (test)"
		}
		lines = append(lines, what+": "+fmt.Sprintf(format, args...))
	}
	for _, u := range units {
		if u.dir == "." {
			continue
		}
		name, ok := layerOf(u.dir)
		if !ok {
			bad(u, "belongs to no layer; add a rule for it")
			continue
		}
		r := layers[name]
		for _, imp := range u.imports {
			dir, inside := strings.CutPrefix(imp, module+"/")
			first, _, _ := strings.Cut(imp, "/")
			switch {
			case inside:
				if to, ok := layerOf(dir); !ok {
					bad(u, "imports %s, which belongs to no layer", imp)
				} else if !u.test && under(to, benchDirs...) && !under(name, benchUsers...) {
					bad(u, "imports %s, which is part of the benchmark", imp)
				} else if !mayImport(u, name, to) {
					bad(u, "imports %s", imp)
				}
			case u.test:
			case strings.Contains(first, "."):
				if r.closed && (!under(name, "examples") || imp != "go.etcd.io/bbolt") {
					bad(u, "imports %s, a package of another module", imp)
				} else if strings.HasPrefix(imp, "github.com/cockroachdb/pebble") && name != "engine/kv/diskkv" {
					bad(u, "imports %s, which is for engine/kv/diskkv", imp)
				} else if strings.HasPrefix(imp, "github.com/prometheus/client_") && !slices.Contains(monitors, name) {
					bad(u, "imports %s, which is for %s", imp, strings.Join(monitors, " and "))
				}
			case r.std != nil && !slices.Contains(r.std, imp):
				bad(u, "imports %s, which is not pure", imp)
			}
		}
	}
	return lines
}

// mayImport reports whether u, which is in layer from, may import layer to. Tests may also import the test helpers and
// any engine package, for example to test a transport with a client. The engine may never import bench or cmd.
func mayImport(u unit, from, to string) bool {
	// These stand in for the standard library, whose clock and atomics the pure layers must not use.
	if to == "internal/base/await" || to == "internal/base/budget" || to == "internal/base/hidden" {
		return layers[from].std == nil
	}
	if from == to || slices.Contains(layers[from].imports, to) {
		return true
	}
	inEngine := func(name string) bool { return name == "engine" || strings.HasPrefix(name, "engine/") }
	usesEngine := inEngine(from) || slices.Contains(layers[from].imports, "engine") ||
		slices.Contains(layers[from].imports, "bench/cluster")
	return u.test && (strings.HasPrefix(to, "internal/test") || usesEngine && (inEngine(to) || to == "wire"))
}

// layerOf returns the innermost directory with import rules that contains dir. A new directory below engine inherits no
// rules, so its author must list what it may import.
func layerOf(dir string) (string, bool) {
	for ; dir != "."; dir = path.Dir(dir) {
		if _, ok := layers[dir]; ok {
			return dir, true
		}
		if path.Dir(dir) == "engine" {
			return "", false
		}
	}
	return "", false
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
