package pacing

// Lockstep brings the callers of a closed loop into one batch when several batches may be in flight.
//
// Such callers keep the order in which they have started. If they are spread over several batches, the disks never
// rest, and each batch waits for the sync of the one before. A Linger keeps callers together, but cannot join batches
// that are a sync apart. For that, one batch must wait once for all that are in flight.
//
// A load is taken for a closed loop if, for several rounds, each reply was followed by exactly one command within the
// time of a sync. The commands of a round must also arrive within half a sync of each other, or the first would lose more
// than they gain. An open loop can look like that by chance. It then shows itself during the wait, and needs twice as
// many rounds the next time.
//
// All times are in nanoseconds. The zero value is ready to use. It is not safe for concurrent use.
type Lockstep struct {
	owed      int   // replies that no command has followed yet
	repliedAt int64 // time of the last reply
	until     int64 // when the owed commands are late
	sync      int64
	rounds    int // how often in a row owed has returned to 0
	mistakes  int // the number of times that roundsMin is doubled
}

const roundsMin, mistakesMax = 8, 10

// Replied records that n commands are about to be answered. Their batch took latency, and a sync takes sync.
func (s *Lockstep) Replied(n int, now, latency, sync int64) {
	late := s.owed > 0 && now > s.until
	if late || latency > lateAfter*sync { // the wait would cost more than the next rounds gain
		s.restart()
	}
	s.owed += n
	s.repliedAt = now
	s.sync = min(sync, latency) // the quorum may have faster disks than this node
	s.until = now + min(s.sync, waitMax)
}

// Arrived records that n commands have joined the queue.
func (s *Lockstep) Arrived(n int, now int64) {
	if n > s.owed || now > s.until {
		s.restart()
		return
	}
	s.owed -= n
	s.until = min(s.until, now+s.sync/2)
	if n > 0 && s.owed == 0 {
		s.rounds = min(s.rounds+1, 2*s.needed())
	}
}

func (s *Lockstep) needed() int { return roundsMin << s.mistakes }

func (s *Lockstep) restart() {
	switch {
	case s.rounds == 2*s.needed():
		s.mistakes = 0
	case s.rounds >= s.needed():
		s.mistakes = min(s.mistakes+1, mistakesMax)
	}
	s.owed = 0
	s.rounds = 0
}

// Wait returns how much longer the next batch should wait at most. It should leave if that is not above 0.
func (s *Lockstep) Wait(now int64, inFlight int) int64 {
	switch {
	case s.rounds < s.needed() || now < s.repliedAt: // a simulated clock may jump back
		return 0
	case inFlight > 0:
		return s.repliedAt + lateAfter*s.sync - now
	case s.owed > 0:
		return s.until - now
	}
	return 0
}
