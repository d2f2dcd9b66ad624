package request

import (
	"testing"

	"github.com/paxbench/paxbench/engine/api"
)

// A late outcome must not reach the next caller, and no caller may wait beyond Close.
func TestCallsEndOnce(t *testing.T) {
	var s Calls
	receive := func(c <-chan struct{}) bool { <-c; return true }
	giveUp := func(<-chan struct{}) bool { return false }
	expect := func(c *Call, wait func(<-chan struct{}) bool, want string) {
		t.Helper()
		if got, done, _ := s.Await(c, wait); string(got) != want || done != (want != "") || len(s.waiting) != 0 {
			t.Errorf("got %q, done: %v, want %q; %d calls wait", got, done, want, len(s.waiting))
		}
	}
	gone := s.New()
	expect(gone, giveUp, "")
	next := s.New()
	next.CommandDone(&api.CommandResult{Result: []byte("own")})
	gone.CommandDone(&api.CommandResult{Result: []byte("late")})
	expect(next, giveUp, "own")
	expect(s.New(), func(c <-chan struct{}) bool { s.Close(); return receive(c) }, "")
	expect(s.New(), receive, "")
}
