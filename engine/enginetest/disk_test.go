package enginetest

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// fileStore keeps a state machine in one file. If eager is set, it also writes the file when it is closed, which makes
// uncommitted writes durable.
type fileStore struct {
	engine.Simple
	path, mark string
	eager      bool
}

func (s *fileStore) Open(dir string) (string, error) {
	s.path = filepath.Join(dir, "file")
	text, err := os.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	mark, state, _ := strings.Cut(string(text), "\n")
	s.mark = mark
	return mark, errors.Join(err, s.Load(strings.NewReader(state)))
}

func (s *fileStore) Commit(mark string) (string, error) {
	s.mark = mark
	text := bytes.NewBufferString(mark + "\n")
	return mark, errors.Join(s.Save(text), os.WriteFile(s.path, text.Bytes(), 0o600))
}

func (s *fileStore) Close() (err error) {
	if s.eager {
		_, err = s.Commit(s.mark)
	}
	return err
}

// A correct store must pass the checks. One that keeps uncommitted writes, or loses state in Restore, must not.
func TestStoreOnDisk(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"none", "eager", "loses count"} {
		t.Run(fault, func(t *testing.T) {
			inBothTimes(t, func(t *testing.T) {
				r := &recorder{TB: t}
				t.Cleanup(func() {
					if r.Failed() != (fault != "none") {
						t.Errorf("errors: %q", r.errors)
					}
				})
				c := New(r, 3, func(c *engine.Config) {
					c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
						return &fileStore{Simple: newStore(fault).(engine.Simple), eager: fault == "eager"}
					}
				})
				c.Do([]byte("a=1"))
				c.Restart(c.Leader())
				c.Do([]byte("a=2"))
			})
		})
	}
}
