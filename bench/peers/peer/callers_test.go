package peer

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"
)

// local is a fake replica with blocking calls. Its reads go through answer, so that a test can plant a wrong one.
type local struct {
	echo
	mu      sync.Mutex
	machine Machine
	answer  func(m *Machine, query []byte) []byte
}

func (l *local) Do(_ context.Context, o *Op) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.Add(o.Payload, 1)
}

func (l *local) Read(_ context.Context, o *Op) error {
	o.Buffer = l.answer(&l.machine, o.Payload)
	return nil
}

// TestCallersCheckAnswers checks that a load fails unless each read really queries the current state. Otherwise an
// adapter that skips the query would look fast.
func TestCallersCheckAnswers(t *testing.T) {
	for name, answer := range map[string]func(*Machine, []byte) []byte{
		"right":     func(m *Machine, query []byte) []byte { return m.Query(nil, query) },
		"empty":     func(*Machine, []byte) []byte { return nil },
		"other key": func(m *Machine, _ []byte) []byte { return m.Query(nil, make([]byte, 8)) },
		"stale":     func(_ *Machine, query []byte) []byte { return new(Machine).Query(nil, query) },
	} {
		l, length := &local{answer: answer}, time.Minute // a wrong answer ends the load
		if name == "right" {
			length = 50 * time.Millisecond
		}
		r, err := Run(l, Load{Outstanding: 4, Count: 1, Size: 16, Length: length, Callers: true, Reads: 9}, 1)
		if err != nil || strings.Contains(r.Error, "wrong answer") == (name == "right") ||
			r.Commands+r.Failed-r.Reads != l.machine.Commands() ||
			name == "right" && (r.Reads > 9*l.machine.Commands()+40 || r.Reads+40 < 9*l.machine.Commands()) {
			t.Errorf("%s: %+v, %v, with %d commands applied", name, r, err, l.machine.Commands())
		}
	}
}
