package fake

import (
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

func EncodeBlock(id wire.SessionID, first, acked wire.Seq, cmds ...string) *wire.Buffer {
	var body []byte
	for _, c := range cmds {
		body = wire.AppendCommand(body, []byte(c))
	}
	p := wire.AppendBlockHeader(nil, id, first, acked, len(cmds), len(body))
	return wire.GetCopy(append(p, body...))
}

// InParallel runs fn for each of the callers, and returns how long they take.
func InParallel(callers int, fn func(caller int)) time.Duration {
	began := time.Now()
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() { fn(i) })
	}
	all.Wait()
	return time.Since(began)
}

type CommandDone func(*api.CommandResult)

func (f CommandDone) CommandDone(r *api.CommandResult) { f(r) }

// Lines collects log lines.
type Lines struct {
	Mu   sync.Mutex
	Text []string
}

func (l *Lines) Write(p []byte) (int, error) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Text = append(l.Text, string(p))
	return len(p), nil
}

func (l *Lines) With(what string) (n int) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	for _, t := range l.Text {
		if strings.Contains(t, what) {
			n++
		}
	}
	return n
}
