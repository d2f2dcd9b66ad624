package kvhttp

import (
	"net/http"
	"sync"
	"time"
)

// The sockets between a node and a client hold about bufferedBytes, and take more only when the client has read most of
// that. A client that reads steadily at slowestRate can therefore seem to pause for drainTime.
const (
	bufferedBytes = 256 << 10
	drainTime     = bufferedBytes / slowestRate * time.Second

	overdueCheckInterval = time.Second
)

// A sender writes one response. A write that is past its deadline gets drainTime more, unless other requests wait for memory.
type sender struct {
	w      http.ResponseWriter
	memory *memory

	mu    sync.Mutex
	due   time.Time // the deadline of the running write, or zero if there is none
	timer *time.Timer
}

// write sends p as part of the response.
func (s *sender) write(p []byte) (err error) {
	const step = 8 << 10
	began := time.Now()
	defer s.end()
	for n := 0; n < len(p) && err == nil; n += step {
		s.begin(deadline(began, n))
		_, err = s.w.Write(p[n:min(n+step, len(p))])
	}
	return err
}

func (s *sender) flush() error {
	s.begin(deadline(time.Now(), 0))
	defer s.end()
	return http.NewResponseController(s.w).Flush()
}

func (s *sender) begin(due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = due
	s.setDeadline(due.Add(drainTime))
	if s.timer == nil {
		s.timer = time.AfterFunc(time.Until(due), s.checkOverdue)
	} else {
		s.timer.Reset(time.Until(due))
	}
}

// end keeps the timer from using the connection, which may go on to another request.
func (s *sender) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = time.Time{}
	if s.timer != nil {
		s.timer.Stop()
	}
}

func (s *sender) checkOverdue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.due.IsZero() || time.Now().Before(s.due): // that write has just ended
	case s.memory.hasWaiters():
		s.setDeadline(s.due)
	default:
		s.timer.Reset(overdueCheckInterval)
	}
}

func (s *sender) setDeadline(t time.Time) {
	_ = http.NewResponseController(s.w).SetWriteDeadline(t) // if it fails, so does the write
}
