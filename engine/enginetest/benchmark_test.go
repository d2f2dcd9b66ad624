package enginetest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TestBenchmark plants a tail of slow calls and large allocations, and checks that the figures show them. A call that
// fails must leave no figures.
func TestBenchmark(t *testing.T) {
	const calls, slow, garbage = 200, 50 * time.Millisecond, 1 << 18
	benchtime := flag.Lookup("test.benchtime").Value
	defer benchtime.Set(benchtime.String())
	benchtime.Set(fmt.Sprint(calls, "x"))
	var seen [calls]atomic.Pointer[[]byte]
	measure := func(fails int) testing.BenchmarkResult {
		return testing.Benchmark(func(b *testing.B) {
			Benchmark(b, 3, 4, func(c *engine.Config) {
				c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
					return engine.Simple{Do: func(cmd []byte) []byte { return cmd }}
				}
			}, func(ctx context.Context, g *engine.Group, i int) error {
				if seen[i].Store(new(make([]byte, garbage))); i == fails {
					return errors.New("planted")
				} else if i%50 == 1 {
					time.Sleep(slow)
				}
				_, err := g.Do(ctx, []byte("a"))
				return err
			})
		})
	}
	r := measure(-1)
	p50, p99, rate := r.Extra["p50-ns"], r.Extra["p99-ns"], r.Extra["ops/s"]
	if r.N != calls || p50 <= 0 || p50 >= p99 || p99 < float64(slow) || int(rate*r.T.Seconds()+0.5) != calls ||
		r.AllocedBytesPerOp() < garbage {
		t.Errorf("%v %s", r, r.MemString())
	}
	for i := range seen {
		if seen[i].Load() == nil {
			t.Errorf("there was no call %d", i)
		}
	}
	if r := measure(0); r.N != 0 {
		t.Errorf("a failed benchmark reports %v", r)
	}
}

// TestBenchmarkWorkload checks that the set-up runs first and at the declared version, that continued operations finish,
// and that a wrong result leaves no figures.
func TestBenchmarkWorkload(t *testing.T) {
	benchtime := flag.Lookup("test.benchtime").Value
	defer benchtime.Set(benchtime.String())
	benchtime.Set("1x")
	for version, want := range []int{0, 1} {
		steps := 0
		w := workload.Workload{
			Configure: func(c *engine.Config) {
				c.StateMachineVersion = version
				c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
					var state []byte
					return engine.Simple{
						DoVersioned: func(v int, _ []byte) []byte { state = fmt.Append(nil, v); return state },
						Read:        func([]byte) ([]byte, error) { return state, nil },
					}
				}
			},
			SetUp: func(ctx context.Context, groups []workload.Group) error {
				_, err := groups[0].Do(ctx, nil)
				return err
			},
			Next: func(_ *workload.Client, op *workload.Op) { op.Read = true },
			Check: func(op *workload.Op, result []byte) error {
				if string(result) != "1" {
					return errors.New("wrong version")
				}
				steps++
				op.Again, op.Read = op.Read, false
				return nil
			},
		}
		if r := testing.Benchmark(func(b *testing.B) { BenchmarkWorkload(b, 1, 1, w) }); r.N != want || steps != 2*want {
			t.Errorf("version %d: %d operations in %d steps", version, r.N, steps)
		}
	}
}

const userBenchmark = `package user

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/wire"
)

func BenchmarkDo(b *testing.B) {
	if _, err := os.Stat("testdata/input"); err != nil {
		b.Fatal(err)
	}
	enginetest.Benchmark(b, 1, 1, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
			return engine.Simple{Do: func([]byte) []byte { time.Sleep(%d * time.Millisecond); return nil }}
		}
	}, func(ctx context.Context, g *engine.Group, _ int) error { _, err := g.Do(ctx, []byte("a")); return err })
}
`

// TestDocumentedGate runs the scripts of the manual in a user's repository, whose state machine has become slower. The
// gate must fail for that change, for new allocations and when it has nothing to compare, and pass otherwise.
func TestDocumentedGate(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	root, _ := filepath.Abs("../..")
	page, err := os.ReadFile(root + "/docs/benchmark/go-test.md")
	scripts := regexp.MustCompile("(?s)```sh\n(\\(\n.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(scripts) != 2 {
		t.Fatalf("%d scripts, %v", len(scripts), err)
	}
	dir, bin := t.TempDir(), t.TempDir()
	run := func(script string, passes bool, shows string) {
		t.Helper()
		cmd := exec.Command("sh", "-c", script)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "ROOT="+root, "BIN="+bin,
			"BASE=HEAD", "PACKAGE=./store", "ROUNDS=5", "BENCHTIME=1x", "OLD="+fmt.Sprintf(userBenchmark, 0),
			"NEW="+fmt.Sprintf(userBenchmark, 300))
		if out, err := cmd.CombinedOutput(); (err == nil) != passes || !strings.Contains(string(out), shows) {
			t.Fatalf("%s\n%v, want %q:\n%s", script, err, shows, out)
		}
	}
	run(`set -e
		go build -C "$ROOT" -buildvcs=false -o "$BIN" golang.org/x/perf/cmd/benchstat
		cp "$ROOT/go.mod" "$ROOT/go.sum" .
		chmod u+w go.*
		us=github.com/paxbench/paxbench
		go mod edit -module user -require $us@v0.0.0 -replace "$us=$ROOT"
		mkdir -p store/testdata; : >store/testdata/input
		printf %s "$OLD" >store/user_test.go
		git init -q; git add .; git -c user.name=test -c user.email=test@localhost commit -qm old
		printf %s "$NEW" >store/user_test.go`, true, "")
	measure, gate := scripts[0][1], scripts[1][1]
	run(measure, true, "p99-sec")
	run(gate, false, "worse: Do")
	// The allocations of a single call are mostly the cluster's background work, which grows with the call's time.
	run("sed -i 's/[0-9]* allocs.op/0 allocs\\/op/' old.txt new.txt\n"+gate, false, "sec/op")
	run("mv old.txt x; mv new.txt old.txt; mv x new.txt\n"+gate, true, "")
	run("cp old.txt new.txt\n"+gate, true, "")
	run("sed -i 's/0 allocs/5 allocs/' new.txt\n"+gate, false, "0 to 5 allocs/op")
	run("sed -i 's/^cpu: .*/cpu: other/; s/^goos: .*/goos: other/' new.txt\n"+gate, false, "nothing was compared")
	run("rm store/testdata/input\n"+measure, false, "testdata/input: no such file")
}
