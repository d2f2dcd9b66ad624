package diskkv

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// collection is a garbage collection of the value files. It scans the records twice. The first pass counts the live
// bytes of each file, and the second moves the bodies out of the emptiest files. Scanning a record costs far less than
// looking one up, and a write need not know where the old body was.
//
// Each step is the first part of a write's batch, so a newer value of the same key overrides a move. Nothing is appended
// to the files of a collection, so no record behind the scan can come to refer to them. A restart starts over.
type collection struct {
	live   map[*valueFile]int64 // the files that are being counted or emptied, with at least their live bytes
	moving bool                 // this is the second pass
	next   []byte               // the key at which the pass continues
}

// These are fractions of the live bodies. The files peak at about 1 + garbageMax + countWithin + moveWithin + movedMax
// times their size.
const (
	garbageMax  = 0.75      // a collection starts at this much garbage
	garbageMin  = 1.0 / 128 // or at this much on a full disk
	countWithin = 1.0 / 16  // the first pass ends before this much more is written
	moveWithin  = 1.0 / 4   // and so does the second
	movedMax    = 1.0 / 6   // what one collection moves, before it frees anything
)

// After idleAfter without a write, a collection proceeds by itself, as if writes of idleBytes came.
const (
	idleAfter = 500 * time.Millisecond
	idleBytes = 2 << 20
)

// futilePause is how long an idle store waits after a collection that had no space to free anything, unless values
// are deleted.
const futilePause = time.Minute

// slack returns how much garbage is not worth collecting. The stores of a node share 4 MiB of it.
func (v *values) slack() int64 { return max(4<<20/v.files.memory.buffers.Stores.Load(), 32<<10) }

// garbageRatio returns the garbage in the value files, less the freed bytes, relative to the amount that starts a
// collection. That includes a part of the tables' size, or a few large values could have many small ones scanned often.
// It falls with the free space.
func (in *instance) garbageRatio(u *tables.Usage, freed int64) float64 {
	garbage := in.values.listedBytes() - freed - int64(u.BodyBytes)
	usual := garbageMax*float64(u.BodyBytes) + float64(u.TableBytes)/4
	allowed := min(usual, max(in.affordableGarbage(), garbageMin*float64(u.BodyBytes)))
	return float64(garbage) / (allowed + float64(in.values.slack()))
}

// collect adds a step of garbage collection to b, if one is due, for a write of the given size. It returns the files that
// are empty once b is committed. Errors are reported to the instance.
func (in *instance) collect(b *pebble.Batch, u *tables.Usage, written int) (empty []*valueFile) {
	if in.awaitsViews(u) {
		return nil
	}
	ratio := in.garbageRatio(u, 0)
	if in.collection == nil {
		if ratio < 1 {
			return nil
		}
		in.startCollection()
	}
	if ratio > 1.6 { // collections are falling behind
		written *= 4
	}
	c := in.collection
	if !c.moving {
		if !in.step(b, u, written, countWithin) {
			return nil
		}
		empty = in.chooseFiles(u)
	}
	if len(c.live) == 0 || in.step(b, u, written, moveWithin) {
		empty = slices.AppendSeq(empty, maps.Keys(c.live))
		in.collection = nil
	}
	return empty
}

func (in *instance) startCollection() {
	in.collection = &collection{live: map[*valueFile]int64{}, next: []byte{tables.LargeTable}}
	for _, f := range in.values.listed {
		in.collection.live[f] = 0
	}
	in.appender.active = nil
}

// step continues the current pass, and reports whether that is complete.
func (in *instance) step(b *pebble.Batch, u *tables.Usage, written int, within float64) bool {
	c := in.collection
	part := min(1, float64(written)/(within*float64(u.BodyBytes+u.TableBytes/4)+1))
	least := in.values.slack() / 2 // so that a collection also ends if only small values are written
	keysMax := max(int64(part*float64(u.Keys))+1, least/128)
	keysLeft := keysMax
	readLeft := max(int64(part*float64(u.TableBytes)), least) // the tables may hold large values of format 2
	moveLeft := max(2*written, int(least))
	var err error
	c.next, err = reader{Reader: in.db, of: in}.scan(c.next, []byte{tables.LargeTable + 1}, func(key, value []byte) bool {
		if keysLeft <= 0 || readLeft <= 0 || moveLeft <= 0 {
			return false
		}
		keysLeft--
		readLeft -= int64(len(value))
		if !tables.IsLarge(value) {
			return true
		}
		l := tables.Large(value)
		f, offset, err := in.values.locate(l)
		switch _, included := c.live[f]; {
		case included && c.moving:
			_ = b.Set(key, in.appender.move(l, f, offset), nil)
			moveLeft -= len(key) + l.BodyLen()
			in.progress.set(float64(keysMax-keysLeft) / float64(keysMax) / 2) // moving is about half of a write
		case included:
			c.live[f] += int64(l.BodyLen())
		}
		return err == nil
	})
	return err == nil && c.next == nil
}

// chooseFiles starts the second pass with the emptiest files. It returns those that are empty already.
func (in *instance) chooseFiles(u *tables.Usage) (empty []*valueFile) {
	live := in.collection.live
	fullness := func(f *valueFile) float64 { return float64(live[f]) / float64(f.size) }
	byFullness := func(a, b *valueFile) int {
		return cmp.Or(cmp.Compare(fullness(a), fullness(b)), cmp.Compare(a.number, b.number))
	}
	chosen := map[*valueFile]int64{}
	limit := movedMax * float64(u.BodyBytes)
	free := int64(math.MaxInt64)
	if disk, err := in.files.GetDiskUsage(in.path); err == nil { // a nearly full disk has room for one file at a time
		free = int64(disk.AvailBytes)
		limit = min(limit, float64(disk.AvailBytes)/4/float64(in.files.memory.buffers.Stores.Load()))
	}
	var moved, freed int64
	for _, f := range slices.SortedFunc(maps.Keys(live), byFullness) {
		if live[f] == 0 {
			empty = append(empty, f)
			freed += f.size
			continue
		}
		if live[f] > free/4*3 { // moving it could fill the disk, which stops the node
			continue
		}
		moved += live[f]
		if freed > 0 && (float64(moved) > limit || in.garbageRatio(u, freed) < 0.6) {
			break
		}
		chosen[f] = live[f]
		freed += f.size - live[f]
	}
	if freed == 0 {
		in.futileAt = time.Now()
		in.futileWith = u.BodyBytes
	}
	*in.collection = collection{live: chosen, moving: true, next: []byte{tables.LargeTable}}
	return empty
}

// collectWhileIdle starts to take steps of garbage collection, until none is due or a Write comes.
func (d *database) collectWhileIdle() {
	if at := d.busyAt.Load(); at != nil && time.Since(*at) < idleAfter || d.collecting.Swap(true) {
		return
	}
	d.collector.Go(func() {
		defer d.collecting.Store(false)
		for d.idleStep() {
			// The files that a collection has emptied must go before the next one takes more space.
			if d.values.hasRetired() {
				return
			}
		}
	})
}

// idleStep reports whether it has taken a step.
func (d *database) idleStep() bool {
	d.writing.Lock()
	defer d.writing.Unlock()
	u := d.usage.Load()
	if u == nil || d.commits == 0 || d.files.report(nil) != nil || d.collection == nil && d.garbageRatio(u, 0) < 1 {
		return false
	}
	if time.Since(d.futileAt) < futilePause && u.BodyBytes >= d.futileWith {
		return false
	}
	if d.awaitsViews(u) {
		return false
	}
	defer d.progress.set(0)
	b := d.db.NewBatch()
	empty := d.collect(b, u, idleBytes)
	return b.Empty() && len(empty) == 0 || d.finish(b, empty, true) == nil
}
