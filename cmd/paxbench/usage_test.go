package main

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/pflag"
)

// TestUsageErrors checks that each invalid command line exits with code 2 before anything starts, with a message that
// names the mistake and the fix.
func TestUsageErrors(t *testing.T) {
	t.Parallel()
	file := func(text string) string {
		name := filepath.Join(t.TempDir(), "config.yaml")
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return name
	}
	for _, c := range []struct {
		line string
		want string
	}{
		{"rnu", `unknown command "rnu"; did you mean "run"?`},
		{"sweeep", `unknown command "sweeep"; did you mean "sweep"?`},
		{"run --nodse 3", `unknown flag --nodse; did you mean "nodes"`},
		{"run --warm 3s", `unknown flag --warm; did you mean "warmup"?`},
		{"run --xyzzyplugh", "unknown flag --xyzzyplugh"},
		{"run -z", "unknown flag -z"},
		{"run extra", `"extra"`},
		{"run --nodes", "flag needs an argument"},
		{"run --nodes three", "--nodes three: it must be a whole number"},
		{"run --nodes 0", "--nodes 0: there can be 1 to 64"},
		{"run --nodes 65", "--nodes 65"},
		{"run --duration 10", "--duration 10: it must be a duration with a unit"},
		{"run --rate fast", "--rate fast: it must be a number"},
		{"run --rate -1", "--rate"},
		{"run --batch-bytes 64XB", "64XB"},
		{"run --batch-bytes 9GiB", "below 2GiB"},
		{"run --mode faster", `choose from multi, basic, fast`},
		{"run --mode basi", `did you mean "basic"`},
		{"run --nodes 5 --quorum p1=3,p2=2", "3 + 2 = 5, need more than 5"},
		{"run --quorum most", "majority or p1=N,p2=M"},
		{"run --learn set:0", "one, all or set:N"},
		{"run --backoff never", "random, none, distinguished"},
		{"run --mode fast --nodes 5 --quorum p1=3,p2=3,fast=3", "3 + 3 + 3 = 9, need more than 2 x 5 = 10"},
		{"run --nodes 5 --quorum p1=3,p2=3,fast=4", "only mode fast has fast ballots"},
		{"run --mode mutli", `did you mean "multi"?`},
		{"run --cluster sim", "cannot run in the simulator (see 'paxbench sim'); use process"},
		{"run --fsync sometimes", "want always, never or interval"},
		{"run --fsync interval=10", "interval"},
		{"run --compress gzip", "choose from none, s2"},
		{"run --value-size 0", "1 to"},
		{"run --value-size list:16,x", "list:"},
		{"run --value-ratio 2", "--value-ratio"},
		{"run --value-ratio 0", "--value-ratio 0: it must be above 0 and at most 1; it is the incompressible share"},
		{"run --value-ratio NaN", "--value-ratio NaN: it must be above 0"},
		{"run --dist zipf:1.2", "above 0 and below 1, usually zipf:0.99"},
		{"run --dist zipf:0", "above 0 and below 1"},
		{"run --dist hotspot:2:0.8", "hotspot:0.2:0.8"},
		{"run --keys 0", "--keys 0: it must be 1 to 16777216"},
		{"run --clients 0", "--clients 0: it must be 1 to 65536"},
		{"run --inflight 0", "--inflight 0: it must be 1 to"},
		{"run --generators 0", "--generators 0: it must be 1 to 64"},
		{"run --generators 8", "no more than --clients"},
		{"run --window 0", "--window 0: it must be 1 to 1024"},
		{"run --window 5000", "--window 5000"},
		{"run --batch-bytes 0", "--batch-bytes 0B: it must be 1B to 12MiB"},
		{"run --batch-bytes 100MiB", "--batch-bytes 100MiB: it must be 1B to 12MiB"},
		{"run --batch-bytes -1", "want a number of bytes such as 16, 512B or 64KiB"},
		{"run --batch-delay -1s", "--batch-delay -1s: it must be 0s to 10s"},
		{"run --batch-delay 5", "--batch-delay 5: it must be a duration with a unit"},
		{"run --snapshot-bytes 0", "--snapshot-bytes 0B"},
		{"run --retain-bytes 0", "--retain-bytes 0B"},
		{"run --segment-bytes 2GiB", "--segment-bytes 2GiB: it must be 1B to 1GiB"},
		{"run --duration 10000h", "--duration 10000h0m0s: it must be 0s to 24h0m0s"},
		{"run --duration -1s", "--duration -1s"},
		{"run --duration 0s", "give how long to measure"},
		{"run --warmup -1s", "--warmup -1s"},
		{"run --warmup 1000h", "--warmup 1000h0m0s"},
		{"run --settle -1s", "--settle -1s"},
		{"run --rate NaN", "--rate NaN: it must be 0 to 1000000000; operations per second, or 0 for a closed loop"},
		{"run --rate 1e12", "--rate 1e+12"},
		{"run --reads NaN", "--reads"},
		{"run --ops -1", "--ops -1"},
		{"run --seed -1", "--seed -1"},
		{"run --history-keys -1", "--history-keys"},
		{"run --fsync interval=0s", "interval=D with D such as 10ms"},
		{"run --value-size uniform:9..1", "want uniform:1..9"},
		{"run --value-size 2MiB", "a value has 1 to"},
		{"failover --kills 0", "--kills 0: it must be 1 to"},
		{"failover --down 0s", "--down 0s: it must be above 0s"},
		{"sweep --vary nodes=1,3 --rounds 0", "--rounds 0"},
		{"run --rounds 0", "--rounds 0"},
		{"run --rounds 0", "--rounds 0"},
		{"run --rounds=x", "--rounds x"},
		{"search --slo p99<1s --rounds 2", "--rounds 2: it must be an odd number"},
		{"search --slo p99<5ms --from -1", "--from -1"},
		{"metastability --overload 0", "--overload"},
		{"compare --a --window=1 --b --window=2 --rounds 0", "--rounds 0"},
		{"run --config " + file("value-ratio: 0\n"), "--value-ratio 0: it must be above 0"},
		{"run --config " + file("duration: 10\n"), "line 1: duration"},
		{"run --dist zipf:nine", "zipf"},
		{"run --arrival late", "uniform"},
		{"run --reads 1.5", "--reads"},
		{"run --reads 0.5 --sm null", "--reads"},
		{"run --read-mode lent", "want one of quorum, log, lease, stale"},
		{"run --mode basic --reads 0.5 --read-mode lease", "this mode has no leader to hold a lease; use quorum"},
		{"run --lease 2m", "--lease 2m0s: it must be 0s to 1m0s"},
		{"run --sm redis", "choose from kv, null"},
		{"run --slo p99", "paxbench: run: --slo p99: want a metric, a comparison and a bound, as in p99<5ms"},
		{"help rum", `unknown command "rum"; did you mean "run"?`},
		{"wal verfy", "See 'paxbench wal --help' for usage."},
		{"run --slo p101<5ms", "there is no metric"},
		{"run --fault kill:leader@5s", "paxbench: run: --fault kill:leader@5s: no '+duration'"},
		{"run --fault explode:leader@1s+1s", "there are kill, power, power-loss, pause"},
		{"run --fault partition:leader:how=maybe@1s+1s", "there are hold, swallow, refuse"},
		{"run --fault partition:leader@1s+1s --nodes 1", "leaves no node on the other side"},
		{"run --fault slow-link@1s+1s", "latency=5ms"},
		{"failover --fault kill:leader@1s+1s", "without a time"},
		{"run --fault overload@1s+1s", "give --rate"},
		{"failover --fault restrat", "there are kill, power"},
		{"run --fault kill:node4@1s+1s", "no node 4 in a cluster of 3"},
		{"run --fault kill:follower@1s+1s --nodes 1", "has no follower"},
		{"run --fault kill:leader@12s+5s", "the run ends at 15s; use --duration"},
		{"run --fault kill:leader@1s+3s --fault pause:2@2s+1s", "overlap"},
		{"run --fault kill:leader@1s+3s --cluster inproc", "use --cluster process"},
		{"run --format xml", "choose from text, json, markdown, html, junit, go"},
		{"run --output /nonexistent/dir/r.json", "there is no directory /nonexistent/dir"},
		{"run --output /", "is a directory"},
		{"run --config /nonexistent.yaml", "no such file"},
		{"run --config " + file("nodse: 3\n"), `line 1: unknown setting "nodse"; did you mean "nodes"`},
		{"run --config " + file("nodes: 3\n\nnodes: 5\n"), "nodes"},
		{"run --config " + file("nodes: [1, 2]\n"), "it must be one value"},
		{"run --config " + file("nodes: three\n"), "line 1: nodes"},
		{"run --config " + file("nodes: {a: 1}\n"), "it must be a value or a list"},
		{"run --config " + file("- nodes\n"), "mapping"},
		{"run --config " + file("nodes: \"3\n"), "configuration file"},
		{"run --config " + file("nodes: 3\nwindow:\u00a09\n"), "line 2 has a no-break space"},
		{"run --config " + file("config: other.yaml\n"), `unknown setting "config"`},
		{"run --profile " + file(""), "is not a directory"},
		{"run --profile " + file("") + "/below", "not a directory"},
		{"run --data-dir " + file(""), "is not a directory"},
		{"failover --profile " + file(""), "is not a directory"},
		{"load --targets 127.0.0.1:1 --cluster-id 7 --profile " + file(""), "is not a directory"},
		{"sweep --vary window=8,08", "--vary window: 8 and 08 are the same value"},
		{"load", "load needs --targets"},
		{"load --targets 127.0.0.1", "host:port"},
		{"load --targets 127.0.0.1:1", "--cluster-id"},
		{"status --targets 1=127.0.0.1:1", "leave out the node's ID, as in 127.0.0.1:1"},
		{"load --targets 127.0.0.1:1,127.0.0.1:1 --cluster-id 7", "is listed twice"},
		{"load --targets 127.0.0.1:1 --cluster-id zero", "whole number"},
		{"load --system etcd --targets 127.0.0.1:1 --system-option password=made-up", "give it as password-file=FILE"},
		{"serve", "serve needs --node"},
		{"serve --node 1", "serve needs --cluster-id"},
		{"serve --node 1 --cluster-id 7", "serve needs --peers"},
		{"serve --node 1 --cluster-id 7 --peers 1=a:1", "serve needs --data-dir"},
		{"serve --node 4 --cluster-id 7 --peers 1=a:1,2=b:2 --data-dir x", "--node 4 is not among --peers 1=a:1,2=b:2"},
		{"serve --peers 1=nowhere", "host:port"},
		{"serve --node 1 --cluster-id 7 --peers 1=a:1 --data-dir x --with-disk-control", "requires --with-parent"},
		{"serve --peers 1=a:1,1=b:2", "named twice"},
		{"serve --node 1 --cluster-id 7 --peers 1=a:1 --data-dir x --listen a:http", "port must be a number"},
		{"serve --node 1 --cluster-id 7 --peers 1=a:1 --data-dir x --pprof here", "--pprof"},
		{"serve --node 4 --cluster-id 7 --data-dir x --join-via 127.0.0.1:1", "needs --listen"},
		{"serve --node 4 --cluster-id 7 --data-dir x --join-via 1=127.0.0.1:1", "leave out the node's ID"},
		{"serve --node 4 --cluster-id 7 --data-dir x --listen 127.0.0.1:4 --join --join-as-replica", "needs --join-via"},
		{"serve --node 4 --cluster-id 7 --data-dir x --listen 127.0.0.1:4", "serve needs --peers"},
		{"serve --node 1 --cluster-id 7 --peers 1=a:1 --data-dir x --rejoin", "use --join"},
		{"serve --node 4 --cluster-id 7 --peers 1=a:1,4=d:4 --data-dir x --join --mode basic",
			"in mode basic with --learn one the members are fixed"},
		{"serve --node 4 --cluster-id 7 --peers 1=a:1,4=d:4 --data-dir x --join --learn all",
			"--mode multi --learn one"},
		{"serve --node 4 --cluster-id 7 --peers 1=a:1,4=d:4 --join", "serve needs --data-dir"},
		{"serve --node 1 --cluster-id 7 --peers 1=a:1,2=b:2 --data-dir x --start auto --bootstrap",
			"leave out --bootstrap"},
		{"serve --node 1 --cluster-id 7 --peers 1=a:1,2=b:2 --data-dir x --start alone", "use --start auto"},
		{"members", "members needs --targets"},
		{"members move", "needs one node, N=HOST:PORT"},
		{"members list", "members needs --targets"},
		{"members --targets 127.0.0.1:1", "members needs --cluster-id"},
		{"members lsit", `unknown operation "lsit"; did you mean "list"?`},
		{"members list 3", "no further argument"},
		{"members rm 3", "choose from list, add, promote, remove and move"},
		{"members add", "needs one node, N=HOST:PORT"},
		{"members add 4", "no '='"},
		{"members add 4=nowhere", "host:port"},
		{"members add 4=a:0", "port must be a number other than 0"},
		{"members add 4=a:1,5=b:1", "one node at a time"},
		{"members add 0=a:1", "whole numbers from 1"},
		{"members remove", "needs one node ID"},
		{"members remove 0", "whole numbers from 1"},
		{"members remove 2 3", "needs one node ID"},
		{"members remove 2 --targets 127.0.0.1:1 --cluster-id 7 --timeout 0s", "--timeout 0s: it must be above 0s"},
		{"members remove 2 --targets 127.0.0.1:1 --cluster-id 7 --format xml", "text, json"},
		{"wal", ""},
		{"wal inspct", `did you mean "inspect"`},
		{"wal inspect", "needs a node's data directory"},
		{"wal verify /nonexistent", "no such file or directory"},
		{"wal verify /dev/null", "/dev/null is not a directory; name a node's --data-dir"},
		{"wal repair", "needs a node's data directory"},
		{"wal repair . --from /nonexistent", "no such file or directory"},
		{"wal repair . .", "one log at a time"},
		{"status --targets 127.0.0.1:1 --cluster-id 7 --tls nope",
			"--tls nope: open nope.crt: no such file or directory; 'paxbench cert' makes certificates"},
		{"status --watch 5s", "write --watch=5s"},
		{"refound data/1", `takes no argument, got "data/1"`},
		{"backup", "backup needs --targets"},
		{"transfer --to 2 --targets 127.0.0.1:1", "transfer needs --cluster-id"},
		{"restore", "restore needs one file that 'paxbench backup' has written"},
		{"compare --binary-a usage_test.go", "write ./usage_test.go"},
		{"compare /dev/null", "got 1"},
		{"report", "report needs a file"},
		{"report /nonexistent.json", "no such file"},
	} {
		code, out, errs := call(nil, strings.Fields(c.line)...)
		if c.want == "" {
			if code != exitOK || out == "" {
				t.Errorf("%s: exit %d, %q", c.line, code, out)
			}
			continue
		}
		if code != exitUsage || !strings.Contains(errs, c.want) || out != "" {
			t.Errorf("%s: exit %d, stdout %q, want 2 and %q in:\n%s", c.line, code, out, c.want, errs)
		}
		if strings.Contains(errs, "goroutine ") {
			t.Errorf("%s: panicked:\n%s", c.line, errs)
		}
	}
}

// TestMemoryRefused checks that a run with fsync on a tmpfs is refused, that the message mentions --allow-tmpfs, and
// that no directory is left behind.
func TestMemoryRefused(t *testing.T) {
	t.Parallel()
	disk, err := env.DiskOf("/dev/shm")
	if err != nil || !disk.Memory() {
		t.Logf("no file system in memory at /dev/shm here: %+v, %v", disk, err)
		return
	}
	dir := filepath.Join("/dev/shm", "paxbench-"+filepath.Base(t.TempDir())+strconv.Itoa(os.Getpid()))
	code, out, errs := call(nil, "run", "--data-dir", dir)
	if code != exitUsage || out != "" || !strings.Contains(errs, "--allow-tmpfs") || !strings.Contains(errs, "tmpfs") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Errorf("%s was made", dir)
	}
}

// TestPrecedence checks that flags override the environment and the environment overrides the file. Otherwise a run
// would measure settings that the user did not ask for.
func TestPrecedence(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "c.yaml")
	text := "# a run\nnodes: 5\nclients: 9\nwindow: 7\nbatch-bytes: 64KiB\nduration: 30s\nfault:\n  - kill:leader@1s+1s\n  - pause:2@5s+1s\nslo: ['p99<5ms']\nvalue-size: list:16,64\n"
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	env := []string{"PAXBENCH_CLIENTS=8", "PAXBENCH_WINDOW=6", "PAXBENCH_CONFIG=" + config, "PAXBENCH_CLEINTS=3",
		"HOME=/"}
	code, out, errs := call(env, "run", "--window", "5", "--print-config")
	if code != exitOK {
		t.Fatalf("exit %d: %s", code, errs)
	}
	for _, want := range []string{
		"window: 5 # flag", "clients: 8 # environment", "nodes: 5 # file", "inflight: ", "# default",
		"batch-bytes: 64KiB # file", "duration: 30s # file", "fault: ['kill:leader@1s+1s', 'pause:2@5s+1s'] # file",
		"slo: ['p99<5ms'] # file", "value-size: 'list:16,64' # file",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
	if !strings.Contains(errs, `PAXBENCH_CLEINTS is ignored: no such setting; did you mean "PAXBENCH_CLIENTS"?`) {
		t.Errorf("no warning of the misspelt variable: %s", errs)
	}
	// The printed configuration must read back with the same values.
	again := filepath.Join(t.TempDir(), "again.yaml")
	if err := os.WriteFile(again, []byte(out), 0o644); err != nil {
		t.Fatal(err)
	}
	code, second, errs := call(nil, "run", "--config", again, "--print-config")
	strip := func(s string) string {
		var lines []string
		for line := range strings.SplitSeq(s, "\n") {
			line, _, _ = strings.Cut(line, " # ")
			lines = append(lines, line)
		}
		return strings.Join(lines, "\n")
	}
	if code != exitOK || strip(second) != strip(out) {
		t.Errorf("exit %d, %s\nfirst:\n%s\nread back:\n%s", code, errs, out, second)
	}
}

// A write must not run without a condition that the environment gives.
func TestUnusedVariableIsRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ variable, line, want string }{
		{"PAXBENCH_IF_VERSION=1", "kv put k v", "give --if-version on the command line"},
		{"PAXBENCH_IF_VERSION=", "kv delete k", "give --if-version on the command line"},
		{"PAXBENCH_TTL=1s", "kv put k v", "give --ttl on the command line"},
	} {
		code, _, errs := call([]string{c.variable}, strings.Fields(c.line+" --print-config")...)
		if code != exitUsage || !strings.Contains(errs, c.want) {
			t.Errorf("%s %s: exit %d: %s", c.variable, c.line, code, errs)
		}
	}
}

// TestKubernetesVariables checks that the variables that Kubernetes and Docker's links add to a container neither stop a
// node nor cause warnings, while mistyped settings still do.
func TestKubernetesVariables(t *testing.T) {
	t.Parallel()
	var env []string
	for _, service := range []string{"PAXBENCH", "PAXBENCH_NODE", "PAXBENCH_NODE_0", "PAXBENCH_DATA_DIR",
		"PAXBENCH_SERVICE"} {
		env = append(env, service+"_SERVICE_HOST=10.0.0.1", service+"_SERVICE_PORT=7001",
			service+"_SERVICE_PORT_CLIENTS=7001", service+"_PORT=tcp://10.0.0.1:7001")
		for _, port := range []string{"_PORT_7001_TCP", "_PORT_53_UDP", "_PORT_9_SCTP"} {
			env = append(env, service+port+"=tcp://10.0.0.1:7001", service+port+"_PROTO=tcp", service+port+"_PORT=7001",
				service+port+"_ADDR=10.0.0.1")
		}
	}
	env = append(env, "PAXBENCH_NAME=/web/paxbench", "PAXBENCH_1_ENV_LANG=C", "PAXBENCH_PORT_7001_TCP_PORT_END=7003")
	if code, _, errs := call(env, "serve", "--print-config"); code != exitOK || errs != "" {
		t.Errorf("exit %d: %s", code, errs)
	}
	if code, _, errs := call([]string{"PAXBENCH_PORT=7001"}, "serve", "--print-config"); code != exitOK {
		t.Errorf("exit %d: %s", code, errs)
	}
	code, out, errs := call(append(env, "PAXBENCH_PORT=7001", "PAXBENCH_WINDOWS=8", "PAXBENCH_WINDOW=9"), "run",
		"--print-config")
	if code != exitOK || strings.Count(errs, "\n") != 2 || !strings.Contains(errs, "PAXBENCH_PORT is ignored") ||
		!strings.Contains(errs, "PAXBENCH_WINDOWS is ignored") || !strings.Contains(out, "window: 9 #") {
		t.Errorf("exit %d, mistyped settings beside them: %s", code, errs)
	}
}

// TestForeignFiles checks that configuration files and records written by Windows editors and PowerShell are read
// correctly. Other encodings must be rejected, because a wrong guess could change a value such as a directory name.
func TestForeignFiles(t *testing.T) {
	t.Parallel()
	wide := func(text string) string {
		out := []byte{0xff, 0xfe}
		for _, unit := range utf16.Encode([]rune(text)) {
			out = binary.LittleEndian.AppendUint16(out, unit)
		}
		return string(out)
	}
	record, err := os.ReadFile("../../bench/result/testdata/old.json")
	if err != nil {
		t.Fatal(err)
	}
	run := string(record)
	for name, c := range map[string]struct{ text, line, want string }{
		"settings with a mark": {"\ufeffwindow: 9 # default\r\ndata-dir: é\r\n", "run --print-config --config",
			"data-dir: 'é' # file"},
		"settings in UTF-16": {wide("window: 9\r\ndata-dir: é\r\n"), "run --print-config --config",
			"data-dir: 'é' # file"},
		"settings in Latin 1": {"window: 9\ndata-dir: \xe9\n", "run --print-config --config",
			"line 2 is not UTF-8"},
		"a record with a mark": {"\ufeff" + run, "report", "THROUGHPUT"},
		"a record in UTF-16":   {wide(run), "report", "THROUGHPUT"},
		"a record that is not": {"\xe9", "report", "is not UTF-8"},
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(c.text), 0o644); err != nil {
			t.Fatal(err)
		}
		code, out, errs := call(nil, append(strings.Fields(c.line), path)...)
		if refused := strings.Contains(c.want, "UTF-8"); (code == exitOK) == refused ||
			!strings.Contains(out+errs, c.want) {
			t.Errorf("%s: exit %d, no %q: %.300s%s", name, code, c.want, out, errs)
		}
		if strings.Contains(c.want, "UTF-8") && !strings.Contains(errs, path) {
			t.Errorf("%s: %s does not name the file", name, errs)
		}
	}
}

// TestEnvironment checks that an invalid environment variable is named in the error, and that commas separate the
// elements of a list.
func TestEnvironment(t *testing.T) {
	t.Parallel()
	code, _, errs := call([]string{"PAXBENCH_NODES=many"}, "run", "--print-config")
	if code != exitUsage || !strings.Contains(errs, "environment variable PAXBENCH_NODES") {
		t.Errorf("exit %d: %s", code, errs)
	}
	code, _, errs = call([]string{"PAXBENCH_VALUE_RATIO=0"}, "run", "--print-config")
	if code != exitUsage || !strings.Contains(errs, "--value-ratio 0: it must be above 0") {
		t.Errorf("exit %d: %s", code, errs)
	}
	code, _, errs = call([]string{"PAXBENCH_BATCH_DELAY=5"}, "run", "--print-config")
	if code != exitUsage || !strings.Contains(errs, "environment variable PAXBENCH_BATCH_DELAY") {
		t.Errorf("exit %d: %s", code, errs)
	}
	code, out, errs := call([]string{"PAXBENCH_FAULT=kill:leader@1s+1s,pause:2@3s+1s"}, "run", "--print-config")
	if code != exitOK || !strings.Contains(out, "fault: ['kill:leader@1s+1s', 'pause:2@3s+1s'] # environment") {
		t.Errorf("exit %d: %s\n%s", code, errs, out)
	}
}

// TestHelp checks that the top-level help, a command's help, the faults topic and the version all print their essential
// content.
func TestHelp(t *testing.T) {
	t.Parallel()
	code, out, _ := call(nil)
	for _, want := range []string{"run", "serve", "load", "probe", "wal", "report", "version", "members",
		"130 interrupted"} {
		if code != exitOK || !strings.Contains(out, want) {
			t.Errorf("exit %d, no %q in:\n%s", code, want, out)
		}
	}
	if strings.Contains(out, "pipe-peer") {
		t.Error("the hidden command shows")
	}
	if code, out, _ = call(nil, "help", "faults"); code != exitOK ||
		!strings.Contains(out, "stall-fsync:leader@at+duration") {
		t.Errorf("help faults: exit %d\n%s", code, out)
	}
	if code, out, _ = call(nil, "run", "--help"); code != exitOK || !strings.Contains(out, "kill:leader@5s+5s") {
		t.Errorf("exit %d:\n%s", code, out)
	}
	if code, out, _ = call(nil, "version"); code != exitOK || !strings.HasPrefix(out, "paxbench ") {
		t.Errorf("exit %d: %s", code, out)
	}
}

// reviewed lists the flags of the commands that run no benchmarks. The test cannot observe their effect, so they were
// checked by hand. Before you add a flag here, make sure that the command rejects it or warns whenever it has no
// effect. That may need a rule in its Ignored.
var reviewed = map[string]string{
	"paxbench": "version",
	"replay": `workload output format quiet verbose no-color allow-disturbed data-dir keep-data allow-tmpfs no-probe history
		print-command system hosts load-hosts ssh host-dir`,
	"probe":  "data-dir quick format quiet",
	"report": "format output series verbose no-color",
	"trend":  "format output order threshold figures force no-color",
	"verify": "timeout format",
	"serve": `node cluster-id listen peers peer-addrs data-dir accept-torn-tail rejoin rebuild-store bootstrap start join prefer tls
		max-clients max-clients-per-addr strict-torn-tail peer-domain hold-upgrade shortage-warn-only
		insecure kv-http-hosts plain-too procs ready log-format http pprof with-parent with-disk-control mode backoff learn quorum auxiliary sm
		fsync batch-bytes batch-delay window compress snapshot-bytes retain-bytes lease groups store kv-http segment-bytes
		batch-interval memory-budget join-via join-as-replica
		kv-quota kv-auto-compact election-timeout keep-slow-leader`,
	"status":    "targets cluster-id tls watch may-stop format",
	"members":   "targets cluster-id tls group replica ensure peer-domain timeout format",
	"init":      "targets cluster-id tls timeout",
	"transfer":  "to targets cluster-id tls group timeout",
	"subscribe": "targets cluster-id tls group from limit format",
	"cert":      "dir nodes node clients valid hosts",
	"txn":       "targets cluster-id tls idempotency-key timeout format",
	"lock":      "targets cluster-id tls ttl wait no-wait timeout",
	"put":       "targets cluster-id tls absent if-version ttl idempotency-key timeout format",
	"delete":    "targets cluster-id tls if-version prefix idempotency-key timeout format",
	"cas":       "targets cluster-id tls absent idempotency-key timeout format",
	"get":       "targets cluster-id tls timeout format",
	"scan":      "targets cluster-id tls from-key limit timeout format",
	"watch":     "targets cluster-id tls positions from-position limit timeout format",
	"compact":   "targets cluster-id tls timeout format",
	"backup":    "targets cluster-id tls output timeout",
	"restore":   "to node peers cluster-id quorum auxiliary epoch-margin verify",
	"refound":   "from to node cluster-id peers copy yes epoch-margin",
	"inspect":   "records format",
	"repair":    "from dry-run",
	"sim":       "seeds seed fresh nodes workers findings production explore explore-only explore-memory explore-states explore-ends beyond trace",
	"bash":      "no-descriptions", "zsh": "no-descriptions", "fish": "no-descriptions", "powershell": "no-descriptions",
	"benchmarks": "output readme record rounds only flags",
}

// TestIgnoredFlags checks the flags whose effect depends on other flags. The command must print a message if such a
// flag has no effect, and no message otherwise.
func TestIgnoredFlags(t *testing.T) {
	record, err := filepath.Abs("../../bench/result/testdata/old.json")
	if err != nil {
		t.Fatal(err)
	}
	other := filepath.Join(filepath.Dir(record), "closed.json")
	t.Chdir(t.TempDir())
	const sides = "compare --a=--nodes=1 --b= "
	for line, want := range map[string]string{
		"run --arrival poisson":                                "--arrival is ignored",
		"run --arrival poisson --rate 10":                      "",
		"run --system etcd --fsync never":                      "use --system-option",
		"run --system etcd --rate 10":                          "",
		"run --ssh ssh":                                        "--ssh is ignored",
		"sweep --vary system=paxbench,nats --window 4":         "--window is ignored",
		"compare --a=--fsync=never --b=--system=etcd":          "",
		"compare --fsync=never --a= --b=--system=etcd":         "--fsync is ignored",
		"load --system etcd --targets 127.0.0.1:1":             "",
		"groups --system etcd":                                 "--system etcd cannot be used",
		"run --sm null --keys 5":                               "--keys is ignored",
		"run --slo recovered<1s":                               "this run has none",
		"run --slo p99.9<1s --slo unavailable<1s":              "",
		"search --slo p95<1s --arrival poisson":                "",
		"sweep --vary rate=0,10 --arrival poisson":             "",
		"sweep --vary read-mode=log,stale":                     "--read-mode is ignored",
		"sweep --vary nodes=1,3 --nodes 5":                     "--nodes is ignored",
		"scenario duel --slo p99<1s":                           "--slo cannot be used",
		"scenario duel --backoff none":                         "--backoff is ignored",
		sides + "--duration 9s --warmup 2s":                    "",
		sides + "--duration 9s --slices 3":                     "--duration is ignored",
		sides + "--slo p99<1s --slices 3":                      "--slices is ignored",
		sides + "--rounds 9 --detect 5%":                       "--detect is ignored",
		"compare --a=--slo=p99<1s --b=":                        "checked on side B",
		"compare --a=--seed=4 --b=":                            "--seed is ignored",
		"compare --duration 9s RECORD OTHER":                   "--duration is ignored",
		"compare --slo p99<1s --name-a x --force RECORD OTHER": "",
		"report --series lag RECORD":                           "--series is ignored",
		"replay --print-command -o x RECORD":                   "--output is ignored",
		"cert --node 2 --nodes 5":                              "--nodes is ignored",
		"sim --explore list --seeds 5":                         "--seeds is ignored",
	} {
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.NewReplacer("RECORD", record, "OTHER", other).Replace(args[i])
		}
		if _, got := rehearse(args...); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// TestEveryFlagIsReviewed checks that reviewed lists every flag of the commands that make no runs. The other commands
// are covered by TestEveryFlagHasAnEffect.
func TestEveryFlagIsReviewed(t *testing.T) {
	t.Parallel()
	measuring := strings.Fields("run load compare sweep search failover metastability scenario groups systems slices")
	for _, cmd := range allCommands() {
		name := cmd.Name()
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !slices.Contains(measuring, name) && cli.Of(f).Section != setting.General &&
				!slices.Contains(strings.Fields(reviewed[name]), f.Name) {
				t.Errorf("%s --%s: check that it is never silently ignored, and add it to reviewed", name, f.Name)
			}
		})
	}
}
