package replica

import (
	"slices"

	"github.com/paxbench/paxbench/engine/internal/request"
)

// singles holds the commands of Group.Go. They arrive one by one instead of in blocks, and stay here until a slot is
// due, so that they share as few blocks as possible.
type singles struct {
	gatherer request.Gatherer // safe for concurrent use

	waiting bool                // there may be commands in gatherer or blocks
	blocks  []*request.Gathered // drained from gatherer, and not yet taken
	cost    int64               // what the request.Tracker still charges for blocks
}

// bytes returns the size of the waiting commands.
func (s *singles) bytes() int {
	if !s.waiting {
		return 0
	}
	n := s.gatherer.Bytes()
	for _, b := range s.blocks {
		n += b.Frame.Len()
	}
	return n
}

// take passes up to n commands to admit, in blocks.
func (s *singles) take(n int, requests *request.Tracker, admit func(*request.Gathered)) {
	if len(s.blocks) == 0 {
		s.waiting = false // clear the flag before draining, so that a command added afterwards sets it again
		s.blocks, s.cost = s.gatherer.Drain(s.blocks)
	}
	taken := 0
	for taken < len(s.blocks) && n > 0 {
		b := s.blocks[taken]
		if b.Len() > n {
			b = b.Cut(n)
		} else {
			taken++
		}
		n -= b.Len()
		admit(b)
	}
	s.blocks = slices.Delete(s.blocks, 0, taken)
	if len(s.blocks) == 0 {
		requests.Release(s.cost)
	} else {
		s.waiting = true
	}
}
