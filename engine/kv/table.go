package kv

import (
	"slices"

	"go.uber.org/atomic"
)

// The sizes of the table's two levels. While a view is open, a write copies a page, so pages are small enough that the
// copy costs about as much as the write. Taking a view copies one pointer per directory.
const (
	pageBits = 4
	dirBits  = 8

	pageRows = 1 << pageBits
	dirPages = 1 << dirBits
	dirRows  = pageRows * dirPages
)

// table is a growable copy-on-write array of rows with cheap read-only views. One goroutine owns it. Other goroutines
// may read and release views.
//
// Memory that an open view can reach is never modified. A page, a directory or a row's data is shared if it was created
// before the last freeze and any view is still open, and the owner copies it before writing. When no view is open,
// writes happen in place. live is atomic so that a view's release happens before the in-place writes that follow it.
type table[T any] struct {
	dirs  []*directory[T]
	rows  int
	epoch uint64 // number of freezes so far; new pages and directories are stamped with it
	live  atomic.Int32
}

type directory[T any] struct {
	epoch uint64
	pages [dirPages]*page[T]
}

type page[T any] struct {
	epoch uint64
	rows  [pageRows]T
}

// shared reports whether memory created in the given epoch may be visible in a view. It checks live first, so that the
// inlined call avoids a cache miss on the page's epoch when no view is open.
func (t *table[T]) shared(epoch uint64) bool { return t.live.Load() != 0 && epoch < t.epoch }

// at returns row i for reading. The pointer is valid until the next edit or grow.
func (t *table[T]) at(i int) *T {
	return &t.dirs[i>>(pageBits+dirBits)].pages[i>>pageBits&(dirPages-1)].rows[i&(pageRows-1)]
}

// edit returns row i for writing.
func (t *table[T]) edit(i int) *T {
	d := t.dirs[i>>(pageBits+dirBits)]
	p := d.pages[i>>pageBits&(dirPages-1)]
	if t.shared(p.epoch) {
		p = t.own(i)
	}
	return &p.rows[i&(pageRows-1)]
}

// own copies the page of row i, and its directory if that is shared as well.
func (t *table[T]) own(i int) *page[T] {
	d := t.ownDirectory(i)
	c := *d.pages[i>>pageBits&(dirPages-1)]
	c.epoch = t.epoch
	d.pages[i>>pageBits&(dirPages-1)] = &c
	return &c
}

// ownDirectory returns the directory of row i. If a view may share it, it is first replaced by a copy.
func (t *table[T]) ownDirectory(i int) *directory[T] {
	d := &t.dirs[i>>(pageBits+dirBits)]
	if t.shared((*d).epoch) {
		*d = &directory[T]{epoch: t.epoch, pages: (*d).pages}
	}
	return *d
}

// grow appends a zero row, and returns its number and a writable pointer to it.
func (t *table[T]) grow() (int, *T) {
	i := t.rows
	t.rows++
	if i%dirRows == 0 {
		t.dirs = append(t.dirs, &directory[T]{epoch: t.epoch})
	}
	if i%pageRows != 0 {
		return i, t.edit(i)
	}
	d := t.ownDirectory(i)
	p := &page[T]{epoch: t.epoch}
	d.pages[i>>pageBits&(dirPages-1)] = p
	return i, &p.rows[0]
}

// view is a read-only, point-in-time view of a table.
type view[T any] struct {
	dirs []*directory[T]
	rows int
	of   *table[T]
}

// freeze returns a view of the current table. It copies one pointer per 4096 rows.
func (t *table[T]) freeze() view[T] {
	t.epoch++
	t.live.Add(1)
	return view[T]{dirs: slices.Clone(t.dirs), rows: t.rows, of: t}
}

// at returns row i of the view.
func (v *view[T]) at(i int) *T {
	return &v.dirs[i>>(pageBits+dirBits)].pages[i>>pageBits&(dirPages-1)].rows[i&(pageRows-1)]
}

// copy returns a copy of all rows.
func (v *view[T]) copy() []T {
	rows := make([]T, 0, v.rows)
	for len(rows) < v.rows {
		p := v.dirs[len(rows)>>(pageBits+dirBits)].pages[len(rows)>>pageBits&(dirPages-1)]
		rows = append(rows, p.rows[:min(pageRows, v.rows-len(rows))]...)
	}
	return rows
}

// release closes the view. It must be called exactly once.
func (v *view[T]) release() {
	if v.of == nil {
		panic("BUG: kv: view released twice")
	}
	v.dirs = nil
	if v.of.live.Add(-1) < 0 {
		panic("BUG: kv: more views released than taken")
	}
	v.of = nil
}
