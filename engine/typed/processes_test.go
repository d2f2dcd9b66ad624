package typed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

type process struct {
	cmd *exec.Cmd
	out logBuffer
}

func launch(t *testing.T, binary string, args ...string) *process {
	p := &process{cmd: exec.Command(binary, args...)}
	p.cmd.Dir = t.TempDir()
	p.cmd.Stdout = &p.out
	p.cmd.Stderr = &p.out
	check(t, p.cmd.Start())
	t.Cleanup(func() {
		p.kill()
		if text := p.out.String(); t.Failed() {
			t.Logf("%v ended with:\n%s", args, text[max(0, len(text)-1000):])
		}
	})
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	_ = p.cmd.Wait()
}

// compile builds a program against the module in dir.
func compile(t *testing.T, dir, source string) string {
	binary := filepath.Join(t.TempDir(), "main")
	check(t, os.WriteFile(binary+".go", []byte(source), 0o600))
	testutil.Run(t, dir, "go", "build", "-o", binary, binary+".go")
	return binary
}

func freeAddrs(t *testing.T) (addrs []string) {
	for range nodeIDs {
		l := testcluster.Listen(t)
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs
}

const readmeFrame = `package main

import ("context"; "fmt"; "log"; "os"; "os/signal"; "syscall")
import ("github.com/paxbench/paxbench/engine"; "github.com/paxbench/paxbench/engine/typed"; "github.com/paxbench/paxbench/wire")

var ctx, _ = signal.NotifyContext(context.Background(), syscall.SIGTERM)
var id = wire.NodeID(os.Args[1][0] - '0')
var members = map[wire.NodeID]string{1: os.Args[2], 2: os.Args[3], 3: os.Args[4]}

func main() {%s}
`

// Each of three processes that run the README's program must get its answers, also one that comes after the others have theirs.
func TestReadmeProgram(t *testing.T) {
	testutil.Long(t)
	page, err := os.ReadFile("../../README.md")
	check(t, err)
	source := fmt.Sprintf(readmeFrame, regexp.MustCompile("(?s)```go(.*?)```").FindSubmatch(page)[1])
	t.Run("go get", func(t *testing.T) { checkGoGet(t, page, source) })
	binary := compile(t, ".", source)
	addrs := freeAddrs(t)
	run := func(id string) *process { return launch(t, binary, append([]string{id}, addrs...)...) }
	awaitAnswers := func(p *process) {
		testcluster.Eventually(t, "two answers", func() bool { return strings.Count(p.out.String(), " <nil>\n") == 2 })
	}
	all := []*process{run("1"), run("2"), run("3")}
	for _, p := range all {
		p.out.await(t, "there is no cluster yet")
	}
	testutil.Run(t, "../..", "go", "run", "./cmd/paxbench", "init", "--cluster-id", "7", "--targets", addrs[0])
	for _, p := range all {
		awaitAnswers(p)
	}
	all[2].kill()
	late := run("3")
	awaitAnswers(late)
	late.out.await(t, "4 <nil>\n")
	check(t, all[0].cmd.Process.Signal(syscall.SIGTERM))
	check(t, all[0].cmd.Wait())
	all[0].out.await(t, "snapshot written")
}

// ledgerEntries returns the entries that a ledger has printed after the given word.
func ledgerEntries(p *process, word string) (entries []string) {
	for line := range strings.Lines(p.out.String()) {
		if entry, ok := strings.CutPrefix(line, word+" "); ok {
			entries = append(entries, strings.Replace(entry, " 0}", "}", 1))
		}
	}
	return entries
}

// A cluster of the last release is upgraded under load, with kills, a rollback and wrong builds. It must
// keep every acknowledged entry exactly once, and report no divergence.
func TestUpgradeFromRelease(t *testing.T) {
	testutil.Long(t)
	source, err := os.ReadFile("testdata/ledger/main.go")
	check(t, err)
	released := compile(t, testutil.ExtractRelease(t, testutil.Last), string(source))
	current := compile(t, ".", string(source))
	addrs := freeAddrs(t)
	root := t.TempDir()
	running := map[string]*process{}
	var all []*process
	deploy := func(binary, build, await string, ids ...string) {
		t.Helper()
		for _, id := range ids {
			if running[id] != nil {
				running[id].kill()
			}
			running[id] = launch(t, binary, append([]string{id, filepath.Join(root, id), build}, addrs...)...)
			all = append(all, running[id])
			running[id].out.await(t, await)
		}
	}
	awaitAll := func(text string) {
		t.Helper()
		for _, p := range running {
			p.out.await(t, text)
		}
	}
	deploy(released, "first", "", "1", "2", "3")
	awaitAll("ready at")
	deploy(current, "renamed", "does not fit the cluster's schema", "1")
	deploy(released, "first", "ready at", "1")
	deploy(current, "first", "ready at", "1", "2")
	time.Sleep(11 * time.Second) // the two releases compare their hashes
	deploy(released, "first", "ready at", "2")
	deploy(current, "first", "ready at", "2", "3")
	awaitAll(fmt.Sprint("cluster_level=", feature.Highest))
	deploy(current, "renamed", `Key of the argument of "add" is missing`, "1")
	running["1"].kill()
	check(t, os.RemoveAll(filepath.Join(root, "1")))
	deploy(current, "renamed", "does not fit the cluster's schema", "1")
	deploy(current, "extended", "ready at", "1", "2", "3")
	awaitAll("ready at version 1")
	for _, text := range []string{"idle\n", "listed <nil>"} {
		for _, p := range running {
			check(t, p.cmd.Process.Signal(syscall.SIGTERM))
		}
		awaitAll(text)
	}

	stored := ledgerEntries(running["1"], "stored")
	for id, p := range running {
		if !slices.Equal(ledgerEntries(p, "stored"), stored) {
			t.Errorf("nodes 1 and %s have different entries", id)
		}
	}
	counts := map[string]int{}
	for _, entry := range stored {
		counts[entry]++
	}
	acknowledged := 0
	for _, p := range all {
		if strings.Contains(p.out.String(), "differ from this node's") {
			t.Errorf("%v has reported a divergence", p.cmd.Args)
		}
		for _, entry := range ledgerEntries(p, "acknowledged") {
			acknowledged++
			if counts[entry] != 1 {
				t.Fatalf("%s is stored %d times", entry, counts[entry])
			}
		}
	}
	t.Logf("all %d acknowledged entries are on all nodes, after %d starts", acknowledged, len(all))
}
