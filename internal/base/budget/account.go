package budget

import (
	"math"
	"sync/atomic"
)

// Pool is the memory of one stage. A nil Pool is unlimited. It is safe for concurrent use.
//
// Any holder may take the first three quarters. The last quarter is a reserve, of which each holder may take only an
// equal share. A busy group can thus use most of the pool, and one that hangs cannot starve the others.
//
// An item may be much larger than a share, so a few holders could use up the reserve. The others therefore keep their
// shares until the pool holds twice its limit.
type Pool struct {
	Name string

	limit  int64
	common int64 // the part that any holder may take
	share  int64 // one holder's part of the rest
	used   atomic.Int64
}

// unlimited leaves space for arithmetic.
const unlimited = math.MaxInt64 / 4

// NewPool returns a pool of limit bytes for the given number of accounts.
func NewPool(name string, limit int64, holders int) *Pool {
	p := &Pool{Name: name, limit: limit, common: limit}
	if holders > 1 {
		p.common = limit - limit/4
		p.share = max(limit/4/int64(holders), 1)
	}
	return p
}

// Limit returns the size of the pool.
func (p *Pool) Limit() int64 {
	if p == nil {
		return unlimited
	}
	return p.limit
}

// Used returns the sum of the pool's accounts.
func (p *Pool) Used() int64 {
	if p == nil {
		return 0
	}
	return p.used.Load()
}

// Exhausted reports whether the pool has reached its limit.
func (p *Pool) Exhausted() bool { return p.Used() >= p.Limit() }

// Overdraft returns how much may be added before the pool holds twice its limit, from where Take always fails.
func (p *Pool) Overdraft() int64 { return 2*p.Limit() - p.Used() }

// room returns how much a holder of own bytes may add while the pool has used bytes in use.
func (p *Pool) room(own, used int64) int64 {
	if p == nil {
		return unlimited
	}
	return max(p.common-used, min(p.share-own, 2*p.limit-used))
}

// Account counts the bytes that one holder has in a pool. It is safe for concurrent use once Pool is set.
type Account struct {
	Pool *Pool
	used atomic.Int64
}

// Used returns the bytes that the holder has.
func (a *Account) Used() int64 { return a.used.Load() }

// Room returns how many more bytes the holder may take. It is negative if the holder has too many.
func (a *Account) Room() int64 { return a.Pool.room(a.Used(), a.Pool.Used()) }

// Allowance returns how many bytes the holder may have in all, if the others keep theirs.
func (a *Account) Allowance() int64 { return max(a.Used()+a.Room(), 0) }

// Full reports whether the holder may take nothing more.
func (a *Account) Full() bool { return a.Room() <= 0 }

// Take charges n bytes unless the account is full, and reports whether it did. The size does not matter, or small items
// could starve a large one.
func (a *Account) Take(n int64) bool {
	own := a.used.Add(n) - n
	if a.Pool == nil || a.Pool.room(own, a.Pool.used.Add(n)-n) > 0 {
		return true
	}
	a.Release(n)
	return false
}

// Add charges n bytes even if the account is full.
func (a *Account) Add(n int64) {
	a.used.Add(n)
	if a.Pool != nil {
		a.Pool.used.Add(n)
	}
}

// Release gives back n bytes.
func (a *Account) Release(n int64) { a.Add(-n) }

// Set changes the charge to n bytes.
func (a *Account) Set(n int64) {
	if a.Used() == n {
		return
	}
	if was := a.used.Swap(n); a.Pool != nil {
		a.Pool.used.Add(n - was)
	}
}
