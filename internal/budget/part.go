package budget

import (
	"math"

	"github.com/paxbench/paxbench/internal/aligned"
)

// pool is the memory that several parts have in common, beyond their reserves.
type pool struct {
	size     int64
	borrowed aligned.Int64 // the sum of what the parts hold beyond their reserves
}

// borrowDivisor limits a part to a third of the pool's memory that the other parts have not borrowed. Some is therefore
// left even if several stages hang.
const borrowDivisor = 3

// Part is the memory of one stage. A nil Part is unlimited. It is safe for concurrent use.
//
// Half of a part's share is its reserve. The other half goes into a pool, from which the part borrows when it needs more.
//
// If the part has several holders, a quarter of its share is set aside, of which each may take only an equal portion. A
// busy group can thus use most of the part, and one that hangs cannot starve the others. An item may be much larger than a
// portion, so a few holders could use up that quarter. The others keep their portions while the part has an Overdraft.
type Part struct {
	Name string

	pool    *pool
	share   int64
	aside   int64
	portion int64 // one holder's part of aside
	used    aligned.Int64
}

// unlimited leaves space for arithmetic.
const unlimited = math.MaxInt64 / 4

// add adds a part for the given number of accounts to the pool.
func (p *pool) add(name string, share int64, holders int) *Part {
	part := &Part{Name: name, pool: p, share: share}
	p.size += share - part.reserve()
	if holders > 1 {
		part.aside = share / 4
		part.portion = max(part.aside/int64(holders), 1)
	}
	return part
}

func (p *Part) reserve() int64 { return p.share / 2 }

// borrowed returns how many of the used bytes come from the pool.
func (p *Part) borrowed(used int64) int64 { return max(used-p.reserve(), 0) }

// Share returns what the part contributes to the budget. It never changes, so windows and other fixed sizes follow it.
func (p *Part) Share() int64 {
	if p == nil {
		return unlimited
	}
	return p.share
}

// Used returns the sum of the part's accounts.
func (p *Part) Used() int64 {
	if p == nil {
		return 0
	}
	return p.used.Load()
}

// Limit returns how much the part may hold, if the other parts keep what they have.
func (p *Part) Limit() int64 {
	if p == nil {
		return unlimited
	}
	others := max(p.pool.borrowed.Load()-p.borrowed(p.Used()), 0)
	return p.reserve() + max(p.pool.size-others, 0)/borrowDivisor
}

// Assigned returns the part's reserve, what it has borrowed, and its proportion of the rest of the pool. For all parts
// together, that is the budget.
func (p *Part) Assigned() int64 {
	own := p.borrowed(p.Used())
	lent := float64(p.pool.borrowed.Load()) / float64(max(p.pool.size, 1))
	if lent > 1 {
		return p.reserve() + int64(float64(own)/lent)
	}
	return p.reserve() + own + int64(float64(p.share-p.reserve())*(1-lent))
}

// Exhausted reports whether the part has reached its limit.
func (p *Part) Exhausted() bool { return p.Used() >= p.Limit() }

// Max returns the use from which Take always fails: twice the share, or more for a small part that can borrow more.
func (p *Part) Max() int64 {
	if p == nil {
		return unlimited
	}
	return max(2*p.share, p.reserve()+p.pool.size/borrowDivisor+p.share/2)
}

// Overdraft returns how much may be added before the part holds its Max.
func (p *Part) Overdraft() int64 { return p.Max() - p.Used() }

// room returns how much a holder of own bytes may add while the part has used bytes in use.
func (p *Part) room(own, used int64) int64 {
	if p == nil {
		return unlimited
	}
	return max(p.Limit()-p.aside-used, min(p.portion-own, p.Max()-used))
}

// add charges n bytes, and returns the use before that.
func (p *Part) add(n int64) (before int64) {
	if p == nil {
		return 0
	}
	before = p.used.Add(n) - n
	if more := p.borrowed(before+n) - p.borrowed(before); more != 0 {
		p.pool.borrowed.Add(more)
	}
	return before
}
