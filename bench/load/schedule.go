package load

import (
	"math"
	"math/rand/v2"
)

const never = math.MaxInt64

// schedule generates the due times of one client's operations in an open loop, in ascending order and in nanoseconds
// from the start of the load. By design, it is independent of how the target responds.
type schedule struct {
	at int64 // when the next operation is due, or never if there is none

	arrival Arrival
	gap     float64 // mean nanoseconds between this client's operations
	offset  float64 // for Uniform, the due time of the client's first operation
	i       uint64  // for Uniform, the index of the next operation
	t       float64 // for Poisson, the next due time, before rounding and before adjusting for bursts
	rng     *rand.PCG

	bursts  []segment
	measure int64  // start of measurement; only operations due from then on count toward Config.Ops
	left    uint64 // if Config.Ops is set, how many more measured operations this client must send
	limited bool
}

// newSchedule returns the schedule for one of c.Clients clients.
//
// With uniform arrivals the clients take turns, so that the combined load is evenly spaced. With Poisson arrivals the
// clients are independent, so the combined load is also a Poisson process.
//
// The schedule has its own random stream, so the arrival mode does not change which commands are sent.
func newSchedule(c *Config, client int) schedule {
	s := schedule{
		arrival: c.Arrival,
		gap:     float64(c.Clients) / c.Rate * 1e9,
		offset:  float64(client) / c.Rate * 1e9,
		rng:     rand.NewPCG(c.Seed, uint64(c.Series)<<33|1<<32|uint64(client)),
		bursts:  segments(c),
		measure: int64(c.Warmup), left: share(c.Ops, c.Clients, client), limited: c.Ops > 0,
	}
	if s.arrival == Poisson {
		s.t = s.exponential()
	}
	s.place()
	return s
}

// share returns client i's share when n is divided as evenly as possible among the clients.
func share(n uint64, clients, i int) uint64 {
	part := n / uint64(clients)
	if uint64(i) < n%uint64(clients) {
		part++
	}
	return part
}

func (s *schedule) exponential() float64 { return -math.Log(1-float(s.rng.Uint64())) * s.gap }

// advance moves on to the next operation.
func (s *schedule) advance() {
	if s.limited && s.at >= s.measure {
		s.left--
	}
	s.i++
	if s.arrival == Poisson {
		s.t += s.exponential()
	}
	s.place()
}

func (s *schedule) place() {
	t := s.t
	if s.arrival == Uniform {
		t = s.offset + float64(s.i)*s.gap
	}
	s.at = int64(s.real(t) + 0.5)
	if s.limited && s.left == 0 && s.at >= s.measure {
		s.at = never
	}
}

// pending returns the number of unissued operations that are due by now and before stop. It is exact for uniform
// arrivals, and the expected value for Poisson arrivals.
func (s *schedule) pending(now, stop int64) uint64 {
	end := min(now, stop-1)
	if s.at > end {
		return 0
	}
	n := uint64((s.paced(float64(end))-s.paced(float64(s.at)))/s.gap) + 1
	if s.limited && s.at >= s.measure {
		n = min(n, s.left)
	}
	return n
}

// skip advances past all operations that are due before stop. It returns their total number, and the number that were
// due at or after measure.
func (s *schedule) skip(stop, measure int64) (all, measured uint64) {
	for s.at < stop {
		if s.at >= measure {
			measured++
		}
		s.advance()
		all++
	}
	return all, measured
}

// segment describes one burst. A schedule implements bursts with a virtual clock, called paced time, on which
// operations always arrive at the base rate. During a burst with factor k, that clock runs k times as fast as real
// time. Arrival times are generated in paced time and then converted to real time, so Poisson arrivals remain Poisson
// during a burst.
type segment struct {
	real, paced float64 // start of the burst, in real time and in paced time
	length      float64 // in real time
	factor      float64
}

func segments(c *Config) []segment {
	var out []segment
	ahead := 0.0 // how far the paced clock is ahead of real time
	for _, b := range c.Bursts {
		start, length := float64(c.Warmup+b.At), float64(b.For)
		out = append(out, segment{start, start + ahead, length, b.Factor})
		ahead += length * (b.Factor - 1)
	}
	return out
}

// real converts t from paced time, in which the rate is constant, to real time, in which bursts change the rate.
func (s *schedule) real(t float64) float64 {
	ahead := 0.0
	for _, b := range s.bursts {
		if t < b.paced {
			break
		}
		if in := (t - b.paced) / b.factor; in < b.length {
			return b.real + in
		}
		ahead += b.length * (b.factor - 1)
	}
	return t - ahead
}

// paced is the inverse of the real method. It converts a real time to paced time, in which the rate is constant.
func (s *schedule) paced(at float64) float64 {
	ahead := 0.0
	for _, b := range s.bursts {
		if at < b.real {
			break
		}
		ahead += min(at-b.real, b.length) * (b.factor - 1)
	}
	return at + ahead
}
