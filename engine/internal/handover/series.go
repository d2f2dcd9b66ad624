package handover

import (
	"slices"
	"time"
)

// series holds the latest samples of a duration, oldest first.
type series struct {
	samples [window]time.Duration
	n       int
}

func (s *series) add(d time.Duration) {
	if s.n == window {
		copy(s.samples[:], s.samples[1:])
		s.n--
	}
	s.samples[s.n] = d
	s.n++
}

// rank returns the sample with index i in ascending order, or 0 if there are none.
func (s *series) rank(i int) time.Duration {
	sorted := s.samples
	slices.Sort(sorted[:s.n])
	return sorted[max(i, 0)]
}

func (s *series) median() time.Duration { return s.rank(s.n / 2) }

// high returns the highest sample, apart from one outlier.
func (s *series) high() time.Duration { return s.rank(s.n - 2) }

// above counts the samples that exceed limit.
func (s *series) above(limit time.Duration) (count int) {
	for _, d := range s.samples[:s.n] {
		if d > limit {
			count++
		}
	}
	return count
}

// history is a series that remembers its best period. It never forgets that, or a gradual decline would go unnoticed.
type history struct {
	series
	best  time.Duration // the lowest median so far
	known bool          // there have been enough samples for best
}

func (h *history) add(d time.Duration) {
	h.series.add(d)
	if m := h.median(); h.n >= few && (!h.known || m < h.best) {
		h.best = m
		h.known = true
	}
}

// slowSamples counts the samples that are much slower than the best period.
func (h *history) slowSamples() int {
	if !h.known {
		return 0
	}
	return h.above(muchSlower(h.best))
}

// slow reports whether most samples are much slower than the best period.
func (h *history) slow() bool { return 2*h.slowSamples() > h.n }
