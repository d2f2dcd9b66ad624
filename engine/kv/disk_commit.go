package kv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// Open implements engine.DiskStateMachine.
func (d *disk) Open(dir string) (mark string, err error) {
	if err := d.db.Open(dir); err != nil {
		return "", err
	}
	d.dirty = map[string]record{}
	if err = d.refresh(); err == nil {
		mark, err = d.loadHead()
	}
	if err != nil {
		return "", errors.Join(err, d.Close())
	}
	return mark, nil
}

func (d *disk) loadHead() (mark string, err error) {
	p, err := d.view.Get(tables.Meta, headKey)
	sum, sumErr := d.view.Get(tables.Meta, sumKey)
	switch err := cmp.Or(err, sumErr); {
	case err != nil:
		return "", err
	case p == nil:
		return "", d.checkNew()
	case sum != nil && !bytes.Equal(sum, headSum(p)):
		return "", errHeadDamaged
	case bytes.Equal(p, restoring):
		return "", d.clear()
	case !bytes.HasPrefix(p, []byte(diskMagic)):
		return "", fmt.Errorf("kv: the store has format %.8q, this build reads %q: run the build that wrote it", p, diskMagic)
	}
	stored, err := readHead(bytes.NewReader(p), diskMagic)
	if err != nil {
		return "", err
	}
	d.head = head{snapHead: stored, nextRow: stored.rows, unsorted: stored.rows}
	return string(p[snapHeadSize:]), nil
}

// checkNew verifies that a database without a head is empty. Every first write includes a head, so any content proves
// that the head was lost.
func (d *disk) checkNew() error {
	for t := range tables.Count {
		found := false
		if err := d.view.Range(t, nil, func(_, _ []byte) bool { found = true; return false }); err != nil {
			return err
		}
		if found {
			return errHeadDamaged
		}
	}
	return nil
}

// Close implements engine.DiskStateMachine.
func (d *disk) Close() error { return errors.Join(d.settle(), d.db.Close()) }

// settle closes the view and waits for the last commit. The view must go first, because a write may wait for it.
func (d *disk) settle() (err error) {
	if d.view != nil {
		d.view.Close()
		d.view = nil
	}
	if d.flushed != nil {
		if err, d.flushed = <-d.flushed, nil; err == nil {
			d.durable = d.mark
		}
	}
	return err
}

// refresh waits for the last commit, and replaces the view with one that includes it.
func (d *disk) refresh() (err error) {
	if err := d.settle(); err != nil {
		return err
	}
	// Keep the fresh keys that are not committed yet. They are the last ones.
	created := slices.IndexFunc(d.fresh, func(key []byte) bool { return d.flushing[string(key)] == nil })
	if created < 0 {
		created = len(d.fresh)
	}
	d.flushing, d.fresh = nil, slices.Clone(d.fresh[created:])
	d.view, err = d.db.View()
	return err
}

// Commit implements engine.DiskStateMachine. It waits for the previous commit, and starts this one in the background.
func (d *disk) Commit(mark string) (durable string, err error) {
	if d.fail(d.refresh()) || mark == d.mark {
		return d.durable, d.err
	}
	head := append(d.head.append(nil, diskMagic), mark...)
	created, records, done := d.head.rows-uint64(len(d.fresh)), d.dirty, make(chan error, 1)
	d.flushing, d.dirty, d.mark, d.flushed = records, make(map[string]record, len(records)), mark, done
	go func() {
		puts := putsOf(slices.Collect(maps.Values(records)), created)
		done <- d.db.Write(append(puts, tables.Put{Table: tables.Meta, Key: headKey, Value: head},
			tables.Put{Table: tables.Meta, Key: sumKey, Value: headSum(head)}))
	}()
	return d.durable, nil
}

// putsOf returns the writes that store the records, of which the rows from created on are new. The writes are sorted,
// which a B-tree handles best.
func putsOf(records []record, created uint64) []tables.Put {
	puts := make([]tables.Put, 0, 2*len(records)+2)
	slices.SortFunc(records, func(a, b record) int { return cmp.Compare(a.row(), b.row()) })
	for _, r := range records {
		le.PutUint32(r[20:], r.checksum())
		puts = append(puts, tables.Put{Table: tables.Rows, Key: rowKey(r.row()), Value: r})
	}
	for i, r := range records {
		if uint64(r.row()) >= created {
			puts = append(puts, tables.Put{Table: tables.Keys, Key: appendKeysKey(nil, r.key()), Value: puts[i].Key})
		}
	}
	slices.SortFunc(puts[len(records):], func(a, b tables.Put) int { return bytes.Compare(a.Key, b.Key) })
	return puts
}

// Snapshot implements engine.StateMachine.
func (d *disk) Snapshot() (engine.Snapshot, error) {
	if len(d.dirty) > 0 || d.flushed != nil {
		return nil, errors.New("kv: Snapshot was called with uncommitted writes")
	}
	view, err := d.db.View()
	if err != nil {
		return nil, err
	}
	return &diskSnapshot{d.head, view}, nil
}

type diskSnapshot struct {
	head head
	view tables.View
}

// WriteTo implements engine.Snapshot.
func (s *diskSnapshot) WriteTo(w io.Writer) (int64, error) {
	var readErr error
	n, err := writeSnapshot(w, s.head, func(yield func(uint64, record) bool) {
		readErr = eachStored(s.view, 0, s.head.rows, func(r record) bool { return yield(uint64(r.row()), r) })
	})
	return n, cmp.Or(fatal(readErr), err)
}

// Release implements engine.Snapshot.
func (s *diskSnapshot) Release() { s.view.Close() }

// clear empties the store.
func (d *disk) clear() error {
	if err := cmp.Or(d.settle(), d.db.Clear()); err != nil {
		return err
	}
	clear(d.dirty)
	d.head, d.fresh, d.mark, d.durable = head{}, nil, "", ""
	return d.refresh()
}

// Restore writes a transaction whenever it has read this many rows or bytes.
const (
	restoreRowsMax  = 16 << 10
	restoreBytesMax = 16 << 20
)

// Restore implements engine.StateMachine.
func (d *disk) Restore(src io.Reader) error {
	if err := cmp.Or(d.clear(), d.settle()); err != nil {
		return err
	}
	if err := d.db.Write([]tables.Put{{Table: tables.Meta, Key: headKey, Value: restoring}}); err != nil {
		return err
	}
	var records []record
	size := 0
	head, err := readSnapshot(src, func(it *item) error {
		r := make(record, it.size())
		r.set(it)
		r.setRow(uint32(it.row))
		if records, size = append(records, r), size+len(r); len(records) < restoreRowsMax && size < restoreBytesMax {
			return nil
		}
		puts := putsOf(records, 0)
		records, size = records[:0], 0
		return d.db.Write(puts)
	})
	if err == nil {
		err = d.db.Write(putsOf(records, 0))
	}
	if err != nil {
		return err
	}
	d.head = head
	return d.refresh()
}
