package batching

// Portion estimates how many commands can be sent together without their results exceeding a byte budget. The size of a
// result is known only after execution, so the estimate is based on recent results:
//
//   - The estimated result size rises at once when results grow, and falls gradually when they shrink.
//   - The command count starts small and doubles only after a group of at least half that count has completed. A few
//     small results are no evidence about a large number of commands.
//
// The estimate can be wrong if many commands with larger results arrive at once. A Portion is not safe for concurrent
// use.
type Portion struct {
	bytes int // byte budget for the results of one portion
	size  int // estimated size of one result, in bytes
	count int // current number of commands per portion
}

// The initial and the maximum number of commands in a portion.
const (
	portionInitial = 128
	portionMax     = 1 << 24
)

// NewPortion returns a Portion with the given byte budget for results.
func NewPortion(bytes int) Portion { return Portion{bytes: bytes, count: portionInitial} }

// Commands returns how many commands should be sent together. It is at least 1.
func (p *Portion) Commands() int { return p.count }

// Expect returns the estimated total size of the results of that many commands, or 0 if there is no estimate yet.
func (p *Portion) Expect(commands int) int { return p.size * commands }

// Learn updates the estimate with a group of commands that were sent together and the total size of their results.
func (p *Portion) Learn(commands, bytes int) {
	size := bytes / max(commands, 1)
	if size < p.size {
		size = p.size - (p.size-size+7)/8
	}
	p.size = size
	if 2*commands >= p.count {
		p.count = min(2*p.count, portionMax)
	}
	p.count = min(p.count, max(p.bytes/max(size, 1), 1))
}
