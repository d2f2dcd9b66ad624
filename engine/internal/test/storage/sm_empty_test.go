package storage

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// counters is a program that keeps a counter for each of two groups in its own memory, and saves it with encode.
type counters struct {
	t       *testing.T
	cluster *rig.Cluster
	n       [3]int
	version int
	encode  func(n int) string
}

func startCounters(t *testing.T, encode func(int) string) *counters {
	p := &counters{t: t, encode: encode}
	p.cluster = rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.Groups = 2
		c.StateMachineVersion = p.version
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			return engine.Simple{
				Do:   func([]byte) []byte { p.n[g]++; return fmt.Append(nil, p.n[g]) },
				Save: func(w io.Writer) error { _, err := io.WriteString(w, p.encode(p.n[g])); return err },
				Load: func(r io.Reader) error { _, err := fmt.Fscan(r, &p.n[g]); return err },
			}
		}
	})
	p.count(1)
	return p
}

// count executes a command in group 2, which must be the want-th, and stops the node.
func (p *counters) count(want int) {
	p.t.Helper()
	if got, err := p.cluster.LeaderOf(2).Group(2).Do(p.t.Context(), []byte("x")); string(got) != fmt.Sprint(want) {
		p.t.Fatalf("got %q, %v; want %d", got, err, want)
	}
	p.cluster.Stop(1)
}

// restartEmpty starts the node with empty counters.
func (p *counters) restartEmpty() {
	clear(p.n[:])
	p.cluster.Start(1)
}

func (p *counters) expectRefusal() {
	p.t.Helper()
	for range 2 { // the first refusal must not make the state count as empty
		if _, err := p.cluster.Open(1, false, nil); err == nil || !strings.Contains(err.Error(), "is not empty at startup") {
			p.t.Fatalf("Open returns %v", err)
		}
	}
}

// A state that survives a restart would get the log's commands twice. Open must refuse it in any group, also if its snapshot
// has not grown, and must accept the corrected program.
func TestStateThatIsNotEmptyIsRefused(t *testing.T) {
	for name, encode := range map[string]func(int) string{
		"same size": func(n int) string { return fmt.Sprint(n) },
		"varies":    func(n int) string { return fmt.Sprint(n, " ", rand.Text(), strings.Repeat("a long record ", 2*n)) },
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			p := startCounters(t, encode)
			p.expectRefusal()
			p.restartEmpty()
			p.count(2)
		}))
	}
}

// An empty state may have other bytes at each start. That must not keep the node from starting.
func TestEmptyStateMayVary(t *testing.T) {
	starts := 0
	for name, encode := range map[string]func(int) string{
		"random":      func(n int) string { return fmt.Sprint(n, " ", rand.Text()) },
		"other order": func(n int) string { return fmt.Sprint(n, []string{" a b", " b a"}[starts%2]) },
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			p := startCounters(t, encode)
			starts++
			p.restartEmpty()
			p.count(2)
		}))
	}
}

// A new build may encode its empty state differently. Both remedies in the error must let it start, and must leave the
// check in force.
func TestNewBuildWithOtherEmptyState(t *testing.T) {
	for name, remedy := range map[string]func(*counters){
		"raise the version": func(p *counters) { p.version++ },
		"remove the file":   func(p *counters) { p.cluster.Must(os.Remove(filepath.Join(p.cluster.DirOf(1), "empty-state"))) },
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			p := startCounters(t, func(n int) string { return fmt.Sprint(n) })
			p.encode = func(n int) string { return fmt.Sprint(n, " and a new field") }
			clear(p.n[:])
			p.expectRefusal()
			remedy(p)
			p.restartEmpty()
			p.count(2)
			p.expectRefusal()
		}))
	}
}

// Later builds must read what this one has recorded, or they would miss a state that is not empty.
func TestEmptyStateSample(t *testing.T) {
	p := startCounters(t, func(n int) string { return fmt.Sprint(n) })
	got, _ := vfs.ReadSmall(vfs.OS(), filepath.Join(p.cluster.DirOf(1), "empty-state"), 4096)
	want, err := os.ReadFile("testdata/empty-state")
	if err != nil || !bytes.Equal(levelField.ReplaceAll(got, nil), levelField.ReplaceAll(want, nil)) {
		t.Errorf("the node has written %s: %v", got, err)
	}
}

var levelField = regexp.MustCompile(`"level":\d+`)
