package enginetest

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// tallies is a state machine with the named quirk. The command "+k" increments k and "-k" deletes it. The query "k"
// returns its count.
type tallies struct {
	quirk   string
	mu      sync.Mutex
	rows    rows
	now     time.Time
	changed func()
}

type rows map[string]*row

type row struct {
	Count int
	At    time.Time
}

func (r rows) clone() rows {
	c := rows{}
	for k, v := range r {
		c[k] = &row{v.Count, v.At}
	}
	return c
}

func (m *tallies) SetTime(now time.Time) { m.now = now }

func (m *tallies) Apply(_ wire.Slot, b wire.Batch, out *engine.Replies) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for cmd := range b.All() {
		key := string(cmd[1:])
		if m.rows[key] == nil {
			m.rows[key] = &row{}
		}
		m.rows[key].Count++
		if m.quirk == "stores the date" {
			m.now = time.Now().Truncate(24 * time.Hour)
		}
		if m.rows[key].At = m.now.UTC(); cmd[0] == '-' {
			delete(m.rows, key)
		}
		out.Append(nil)
		m.changed()
	}
}

func (m *tallies) Query(dst, key []byte) ([]byte, error) {
	if m.rows[string(key)] == nil && m.quirk != "query panics" {
		return dst, nil
	}
	if m.quirk == "answers with the date" {
		dst = time.Now().AppendFormat(dst, time.DateOnly)
	}
	return fmt.Append(dst, *m.rows[string(key)]), nil
}

// view is a snapshot whose bytes depend on the order of a map.
type view struct {
	rows    func() rows
	release func()
}

func (v view) Release() { v.release() }

func (v view) WriteTo(w io.Writer) (n int64, err error) {
	z := gzip.NewWriter(w)
	for k, r := range v.rows() {
		err = errors.Join(err, json.NewEncoder(z).Encode(rows{k: r}))
	}
	return 0, errors.Join(err, z.Close())
}

func (m *tallies) Snapshot() (engine.Snapshot, error) {
	r, release := m.rows.clone(), func() {}
	switch m.quirk {
	case "live":
		r = m.rows
	case "shallow":
		r = maps.Clone(m.rows)
	case "locks":
		m.mu.Lock()
		r, release = m.rows, m.mu.Unlock
	case "omits a row":
		delete(r, "c")
	}
	return view{func() rows { return r }, release}, nil
}

func (m *tallies) Restore(src io.Reader) error {
	if m.quirk != "merges" {
		m.rows = rows{}
	}
	z, err := gzip.NewReader(src)
	for d := json.NewDecoder(z); err == nil && d.More(); {
		err = d.Decode(&m.rows)
	}
	return err
}

// storedTallies keeps tallies in a file.
type storedTallies struct {
	*tallies
	path, mark string
	committed  rows
	leftover   rows // rows that Restore has left in the file
	writes     int
	eager      bool
}

func (s *storedTallies) Open(dir string) (string, error) {
	s.path, s.eager = dir+"/file", s.quirk == "eager"
	s.changed = func() {
		if s.writes++; s.eager || s.quirk == "spills" && s.writes%10 == 0 {
			_ = s.write()
		}
	}
	text, err := os.ReadFile(s.path)
	if err != nil {
		return "", nil
	}
	err = json.Unmarshal(text, &[]any{&s.mark, &s.rows})
	if s.quirk == "loses the mark" {
		s.mark = ""
	}
	return s.mark, err
}

func (s *storedTallies) write() error {
	s.committed = s.leftover.clone()
	maps.Copy(s.committed, s.rows.clone())
	if s.quirk == "loses a row" {
		delete(s.committed, "c")
	}
	text, _ := json.Marshal([]any{s.mark, s.committed})
	return os.WriteFile(s.path, text, 0o600)
}

func (s *storedTallies) Commit(mark string) (string, error) {
	s.mark, s.eager = mark, s.eager || s.quirk == "eager after a commit"
	return mark, s.write()
}

func (s *storedTallies) Snapshot() (engine.Snapshot, error) {
	if s.quirk == "reads the last commit" {
		return view{func() rows { return s.committed }, func() {}}, nil
	}
	return s.tallies.Snapshot()
}

func (s *storedTallies) Restore(src io.Reader) error {
	if s.quirk == "keeps rows on disk" {
		s.leftover = s.rows
	}
	s.eager = s.eager || s.quirk == "eager after a restore"
	return s.tallies.Restore(src)
}

func (s *storedTallies) Close() error { return nil }

// Each classic mistake must fail a test that injects no fault and asserts nothing, with a message that names it.
// A sound state machine must pass, however unusual it is.
func TestReplayNamesMistakes(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"memory/sound":        "",
		"memory/locks":        "",
		"memory/query panics": "",
		"memory/merges":       "Restore merges",
		"memory/live":         "not frozen",
		"memory/shallow":      "not frozen",
		"memory/omits a row":  "leaves out some state",

		"disk/sound":                   "",
		"disk/merges":                  "Restore merges",
		"disk/reads the last commit":   "not frozen",
		"disk/eager":                   "the store commits by itself",
		"disk/spills":                  "the store commits by itself",
		"disk/eager after a commit":    "the store commits by itself",
		"disk/eager after a restore":   "after Restore",
		"disk/keeps rows on disk":      "after Restore",
		"disk/loses the mark":          "the mark from Open",
		"memory/stores the date":       "must not call time.Now",
		"memory/answers with the date": "",
		"disk/loses a row":             "loses a part of a commit",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := &recorder{TB: t}
				t.Cleanup(func() {
					if !strings.Contains(r.errors, want) || r.Failed() != (want != "") {
						t.Errorf("reported %q, want %q", r.errors, want)
					}
				})
				c := New(r, 3, func(c *engine.Config) {
					where, quirk, _ := strings.Cut(name, "/")
					m := &tallies{quirk: quirk, rows: rows{}, changed: func() {}}
					c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
						if where == "disk" {
							return &storedTallies{tallies: m}
						}
						return m
					}
				})
				for _, cmd := range []string{"+a", "+b", "+c", "+b", "-a", "+d", "-c"} {
					if c.Do([]byte(cmd)); cmd[0] == '+' {
						c.Read([]byte(cmd[1:]))
					}
				}
			})
		})
	}
}

// Added nodes must get the state, vote, and pass the checks, here with both key-value stores in two groups.
func TestAddNode(t *testing.T) {
	testutil.Long(t)
	inBothTimes(t, func(t *testing.T) {
		r := &recorder{TB: t}
		t.Cleanup(func() {
			if r.Failed() {
				t.Error(r.errors)
			}
		})
		c := New(r, 2, func(c *engine.Config) {
			c.Groups = 2
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				if c.Node%2 == 0 {
					return diskkv.New()
				}
				return kv.New()
			}
		})
		c.Do(kv.AppendPut(nil, []byte("k"), []byte("v")))
		if id := c.AddNode(); id != 3 {
			t.Fatalf("added node %d", id)
		}
		c.Crash(1) // a quorum now needs the new node
		c.Do(kv.AppendDelete(nil, []byte("k")))
		c.Restart(1)
		c.Partition(2)
		c.AddNode()
		c.Restart(3)
		c.Do(kv.AppendPut(nil, []byte("k"), []byte("w")))
	})
}
