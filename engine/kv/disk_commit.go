package kv

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// Open implements engine.DiskStateMachine.
func (d *disk) Open(dir string) (mark string, err error) {
	old, err := d.db.Open(dir, d.budget)
	if err != nil {
		return "", err
	}
	d.pool = d.db.Buffers()
	d.err = nil
	d.gone = nil
	switch d.reset(); {
	case old == nil:
		mark = d.loadHead()
	case d.db.ReadOnly():
		d.old, mark = old, old.Mark
	default:
		mark = old.Mark
		d.fail(d.migrate(old))
	}
	if d.err != nil {
		return "", errors.Join(d.err, d.Close())
	}
	return mark, nil
}

func (d *disk) reset() {
	d.feeds.reset()
	d.lockWaits.reset()
	d.usage = tables.Usage{}
	d.head, d.totals, d.old, d.mark, d.durable = head{}, totals{}, nil, "", ""
	d.dirty, d.flushing, d.fronts = buffer{}, buffer{}, [tableCount][]byte{}
}

func (d *disk) loadHead() (mark string) {
	p := d.get(tableHead, nil)
	if len(p) == 0 {
		return ""
	}
	p, err := d.head.unmarshal(p)
	sums := d.totals.fields(&d.head)
	if err != nil || len(p) < 8*len(sums) {
		d.fail(errInconsistent("its header is malformed"))
		return ""
	}
	for _, sum := range sums {
		*sum = le.Uint64(p)
		p = p[8:]
	}
	d.noteUsage()
	return string(p)
}

func (d *disk) noteUsage() {
	d.usage = tables.Usage{Keys: d.head.rows - d.dead, TableBytes: d.totals.size, BodyBytes: d.totals.bodies}
}

// reclaim lets the database free space, unless a flush is running.
func (d *disk) reclaim() {
	if d.flushed == nil && d.err == nil && d.gone == nil && !d.db.ReadOnly() {
		d.db.Reclaim(d.usage)
	}
}

// migrate copies a store of format 1 into the empty database.
func (d *disk) migrate(old *tables.Old) error {
	r, w := io.Pipe()
	read := make(chan error)
	go func() {
		_, err := old.WriteTo(w)
		w.CloseWithError(err)
		read <- err
	}()
	err := d.Restore(r)
	r.Close()
	if readErr := <-read; readErr != nil && !errors.Is(readErr, io.ErrClosedPipe) {
		return readErr
	}
	if err == nil {
		d.flush(&old.Mark)
		err = d.settle()
	}
	if err != nil {
		return fmt.Errorf("kv: cannot convert kv.db to this build's format, which needs space for a copy: %w", err)
	}
	return nil
}

// Close implements engine.DiskStateMachine.
func (d *disk) Close() error {
	err := errors.Join(d.settle(), d.db.Close())
	d.dirty = buffer{}
	d.flushing = buffer{}
	d.setUsed(0)
	d.pool.Resize(&d.shared, 0)
	return err
}

// settle waits for the last flush.
func (d *disk) settle() (err error) {
	if d.flushed != nil {
		if err, d.flushed = <-d.flushed, nil; err == nil {
			d.durable, d.flushing.durable = d.mark, true
		}
	}
	return err
}

// settleCommit is settle for a commit. A failure stops the store, unless the state can still be saved.
func (d *disk) settleCommit() {
	if err := d.settle(); errors.Is(err, upkeep.ErrStoreDeleted) {
		d.gone = err
	} else {
		d.fail(err)
	}
}

// flush starts to write the buffer, as a commit unless mark is nil. The last flush must have been settled.
func (d *disk) flush(mark *string) {
	if mark != nil {
		d.mark = *mark
		p := d.head.marshal(nil)
		for _, sum := range d.totals.fields(&d.head) {
			p = le.AppendUint64(p, *sum)
		}
		d.put(tableHead, nil, append(p, d.mark...))
	}
	if d.hasValueFiles() {
		d.db.AllowLarge()
	}
	d.noteUsage()
	b := &d.flushing
	done := make(chan error, 1)
	d.flushing, d.dirty, d.flushed = d.dirty, buffer{}, done
	d.pool.Flushes.Add(1)
	wake := d.shared.Wake
	mustFree := mark != nil && d.oversized()
	go func() {
		err := d.db.Write(b.all, b.data-b.bodies+16*b.count, mark != nil)
		d.pool.Flushes.Add(-1)
		done <- err
		if mustFree && wake != nil {
			wake()
		}
	}()
}

// Commit implements engine.DiskStateMachine. It waits for the previous commit, and starts this one in the background.
func (d *disk) Commit(mark string) (durable string, err error) {
	d.settleCommit()
	d.reclaim()
	if d.err == nil && d.gone == nil && mark != d.mark {
		d.flush(&mark)
		if d.shared.Wake == nil {
			d.freeOversized()
		}
		d.account(0)
	}
	return d.durable, cmp.Or(d.err, d.gone)
}

// Check implements engine.Checker.
func (d *disk) Check(from []byte) (next []byte, err error) {
	if len(d.flushed) > 0 {
		d.settleCommit()
	}
	if err := cmp.Or(d.err, d.gone); err != nil {
		return nil, err
	}
	d.account(0)
	if next, err = d.db.Check(from); err != nil {
		return nil, err
	}
	d.reclaim()
	return next, nil
}

// SaveScrub implements upkeep.Scrubbed.
func (d *disk) SaveScrub(position []byte) { d.db.SaveScrub(position) }

// SavedScrub implements upkeep.Scrubbed.
func (d *disk) SavedScrub() []byte { return d.db.SavedScrub() }

// RepeatableSnapshots implements upkeep.Repeatable.
func (*disk) RepeatableSnapshots() {}

// Snapshot implements engine.StateMachine.
func (d *disk) Snapshot() (engine.Snapshot, error) {
	var unwritten buffer
	switch {
	case d.old != nil:
		return frozen{d.old.WriteTo, func() {}}, nil
	case d.err != nil:
		return nil, d.err
	case d.gone != nil:
		for _, b := range d.buffers {
			for key, value := range b.all {
				unwritten.put(key, value)
			}
		}
	case d.dirty.count > 0 || d.flushed != nil:
		return nil, errors.New("kv: Snapshot was called with uncommitted writes")
	}
	view, h, want := d.db.View(false), d.head, d.totals
	return frozen{func(w io.Writer) (int64, error) {
		var state executor // holds the first error
		var got totals
		in := diskReader{from: view, buffers: []*buffer{&unwritten}, failed: state.fail}
		records := in.byPlace(view)
		if !h.numbersRows() {
			records = in.byRow(0)
		}
		n, err := writeSnapshot(w, h, func(yield func(uint64, record) bool) {
			records(func(r record) bool { got.add(r.key(), in.stored, 1); return yield(r.row(), r) })
		})
		if state.fail(err); got != want {
			state.fail(errInconsistent("its records do not add up to the sum in its header"))
		}
		return n, state.err
	}, view.Close}, nil
}

// Restore implements engine.StateMachine. It ingests the live records for as long as their keys ascend, which they do
// in a snapshot of a store on disk, up to its large values.
func (d *disk) Restore(src io.Reader) error {
	if d.fail(d.settle()) || d.fail(d.db.Clear()) {
		return d.err
	}
	d.reset()
	room := d.restoreRoom()
	d.account(room)
	run := new(sortedRun)
	flush := func() error {
		if !d.fail(d.settle()) {
			d.flush(nil)
			d.account(max(room, 2*cap(run.data)))
		}
		return d.err
	}
	d.restoring = run
	defer func() {
		d.restoring = nil
		d.freeOversized()
		d.account(0)
	}()
	ingest := func() error {
		if len(run.data) > 0 && !d.fail(d.settle()) {
			d.account(max(room, 2*cap(run.data)))
			d.fail(d.db.Ingest(run.all, len(run.data)-run.bodies))
			run.bodies = 0
			run.data = run.data[:0]
		}
		return d.err
	}
	in := bufio.NewReaderSize(src, flushBytes)
	d.level = peekLevel(in)
	h, err := readSnapshot(in, func(it *item) error {
		switch d.write(nil, it); {
		case run.ended && len(run.data) > 0, 2*len(run.data) >= room:
			return ingest()
		case d.dirty.memory() >= room:
			return flush()
		}
		return nil
	})
	if !d.fail(err) {
		d.head = h
		d.fail(cmp.Or(ingest(), flush(), d.settle()))
	}
	return d.err
}

// peekLevel returns the level of a snapshot, which decides how its records are stored.
func peekLevel(in *bufio.Reader) uint64 {
	var h head
	p, _ := in.Peek(headSizeMax)
	_, _ = h.unmarshal(p) // it fails at level 0, and readSnapshot reports other errors
	return h.level
}

// VerifySnapshot checks a snapshot without storing it. If there are too many keys, or two have the same hash, it is not
// sure, and only restoring the snapshot and reading it back shows whether a key is repeated.
func (d *disk) VerifySnapshot(src io.Reader) (sure bool, err error) {
	var hashes []uint64
	keysMax := d.budget.Limit / 20 // 8 bytes for each, and a larger copy while the slice grows
	seed := maphash.MakeSeed()
	h, err := readSnapshot(src, func(it *item) error {
		if int64(len(hashes)) < keysMax {
			hashes = append(hashes, maphash.Bytes(seed, it.key))
		}
		return nil
	})
	slices.Sort(hashes)
	return uint64(len(slices.Compact(hashes))) == h.rows, err
}
