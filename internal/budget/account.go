package budget

import (
	"github.com/paxbench/paxbench/internal/aligned"
)

// Account counts the bytes that one holder has in a part. It is safe for concurrent use once Part is set.
type Account struct {
	Part *Part
	used aligned.Int64
}

// Used returns the bytes that the holder has.
func (a *Account) Used() int64 { return a.used.Load() }

// Room returns how many more bytes the holder may take. It is negative if the holder has too many.
func (a *Account) Room() int64 { return a.Part.room(a.Used(), a.Part.Used()) }

// Allowance returns how many bytes the holder may have in all, if the others keep theirs.
func (a *Account) Allowance() int64 { return max(a.Used()+a.Room(), 0) }

// Full reports whether the holder may take nothing more.
func (a *Account) Full() bool { return a.Room() <= 0 }

// Take charges n bytes unless the account is full, and reports whether it did. The size does not matter, or small items
// could starve a large one.
func (a *Account) Take(n int64) bool {
	own := a.used.Add(n) - n
	if a.Part.room(own, a.Part.add(n)) > 0 {
		return true
	}
	a.Release(n)
	return false
}

// Add charges n bytes even if the account is full.
func (a *Account) Add(n int64) {
	a.used.Add(n)
	a.Part.add(n)
}

// Release gives back n bytes.
func (a *Account) Release(n int64) { a.Add(-n) }

// Set changes the charge to n bytes.
func (a *Account) Set(n int64) {
	if a.Used() == n {
		return
	}
	a.Part.add(n - a.used.Swap(n))
}
