package kv

import (
	"bytes"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/wire"
)

// disk is the key-value store for a state that is larger than the memory. Its results, hashes and snapshots equal KV's
// byte for byte, so the nodes of a cluster may differ in which of the two they run.
//
// Writes collect in memory, and a commit writes them to the database in the background. A read looks at dirty, then at
// flushing, and then at view.
type disk struct {
	executor
	db   tables.DB
	head snapHead
	err  error // the database's first error, after which the state is unusable

	dirty    map[string]record // records written since the last commit began
	flushing map[string]record // records of the last commit; read-only
	view     tables.View       // the database as it was before the last commit
	fresh    [][]byte          // keys that view lacks, in the order of their creation
	order    order             // the order of fresh

	mark    string     // the mark of the last commit
	durable string     // the mark that the database is known to hold
	flushed chan error // receives the result of the last commit; nil once that has been received

	result, key []byte // buffers
}

// OnDisk is plumbing for package diskkv. Call diskkv.New instead.
func OnDisk(db tables.DB) engine.DiskStateMachine { return &disk{db: db} }

// StateHash implements engine.Hasher.
func (d *disk) StateHash() uint64 { return uint64(d.head.hash) }

// Apply implements engine.StateMachine.
func (d *disk) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	runLeft := runResultsMax
	for blocks := b.Blocks(); ; {
		blk, ok := blocks.Next()
		if !ok {
			break
		}
		d.left = min(blockResultsMax, runLeft)
		runLeft -= d.left
		for cmds := blk.Commands(); ; {
			cmd, ok := cmds.Next()
			if !ok {
				break
			}
			if d.result = d.applyOne(d.result[:0], s, cmd); d.err != nil {
				out.Fail(d.err)
				return
			}
			out.Append(d.result)
		}
		runLeft += d.left
	}
	d.head.slot = s
	d.head.commands += uint64(b.Commands())
	d.head.hash.addRun(s, b, out)
}

// applyOne implements store.
func (d *disk) applyOne(dst []byte, s wire.Slot, cmd []byte) []byte {
	var c Command
	if !c.decode(cmd) {
		return appendResult(dst, StatusMalformed, 0)
	}
	if c.Op == OpMulti {
		return d.multi(d, dst, s, c.Multi)
	}
	r := d.lookup(c.Key)
	var sum [8]byte
	switch {
	case (c.Op == OpGet || c.Op == OpDelete) && !r.present():
		return appendResult(dst, StatusNotFound, r.version())
	case c.Op == OpGet:
		return d.returning(dst, StatusOK, r)
	case c.Op == OpCAS && (r.present() != c.Expect || !bytes.Equal(r.value(), c.Old)):
		return d.returning(dst, StatusMismatch, r)
	case c.Op == OpIncr && r.present() && len(r.value()) != 8:
		return appendResult(dst, StatusBadValue, r.version())
	case r.version() == 0 && d.head.rows >= rowsMax:
		return appendResult(dst, StatusTooLarge, 0)
	case c.Op == OpIncr:
		copy(sum[:], r.value())
		le.PutUint64(sum[:], le.Uint64(sum[:])+uint64(c.Delta))
		return append(appendResult(dst, StatusOK, d.write(r, s, c.Key, true, sum[:])), sum[:]...)
	}
	return appendResult(dst, StatusOK, d.write(r, s, c.Key, c.Op != OpDelete, c.Value))
}

// write replaces old, the record of key, and returns the new version.
func (d *disk) write(old record, s wire.Slot, key []byte, present bool, value []byte) uint64 {
	version, size := old.version()+1, recordHeadBytes+len(key)+len(value)
	r := d.dirty[string(key)]
	if len(r) != size {
		r = make(record, size)
		r.setKey(key)
		r.setRow(old.row())
		d.dirty[string(key)] = r
	}
	if version == 1 {
		r.setRow(uint32(d.head.rows))
		d.head.rows++
		d.fresh = append(d.fresh, r.key())
	}
	r.set(version, s, present, value)
	return version
}

// lookup implements store. If the database fails, it sets d.err.
func (d *disk) lookup(key []byte) record {
	if r := d.recent(key); r != nil {
		return r
	}
	d.key = appendKeysKey(d.key[:0], key)
	row, err := d.view.Get(tables.Keys, d.key)
	if row == nil || err != nil {
		d.fail(err)
		return neverWritten
	}
	p, err := d.view.Get(tables.Rows, row)
	if d.fail(err) || d.fail(checkStored(row, p)) {
		return neverWritten
	}
	if r := record(p); bytes.Equal(r.key(), key) {
		return r
	}
	d.fail(errDamaged(row))
	return neverWritten
}

// recent returns the record of key if it is newer than d.view, and nil otherwise.
func (d *disk) recent(key []byte) record {
	if r := d.dirty[string(key)]; r != nil {
		return r
	}
	return d.flushing[string(key)]
}

// fail records err, and reports whether the database has failed.
func (d *disk) fail(err error) bool {
	if d.err == nil {
		d.err = err
	}
	return d.err != nil
}

// Query implements engine.StateMachine. An error of the database stops the node.
func (d *disk) Query(dst, req []byte) ([]byte, error) {
	switch {
	case d.err != nil:
	case len(req) == 0:
		return dst, ErrQuery
	case req[0] == queryGet:
		dst = appendGetAnswer(dst, d.lookup(req[1:]))
	case req[0] == queryScan:
		from, limit, values, err := parseScan(req[1:], int(d.head.rows))
		if err != nil {
			return dst, err
		}
		dst = d.queryScan(dst, from, limit, values)
	case req[0] == queryRange:
		q, err := parseRange(req[1:])
		if err != nil {
			return dst, err
		}
		dst = d.queryRange(dst, q)
	case req[0] == queryDigest && len(req) == 1:
		dst = appendDigest(dst, Digest{uint64(d.head.hash), d.head.slot, d.head.rows, d.head.commands})
	default:
		return dst, ErrQuery
	}
	return dst, fatal(d.err)
}

// scanReadMax bounds the bytes that one page of a scan reads from the disk, because commands wait meanwhile.
const scanReadMax = 8 << 20

func (d *disk) queryScan(dst []byte, from, limit int, values bool) []byte {
	start, next, read, rows := len(dst), from, 0, int(d.head.rows)
	dst = appendScanHead(dst, rows)
	add := func(r record) bool {
		if next == from+limit || len(dst)-start >= scanBytesMax || read >= scanReadMax {
			return false
		}
		if newer := d.recent(r.key()); newer != nil {
			r = newer
		}
		dst = appendRow(dst, r, values)
		next, read = next+1, read+len(r)
		return true
	}
	stored := rows - len(d.fresh)
	d.fail(eachStored(d.view, uint64(from), uint64(stored), add))
	for next >= stored && next < rows && add(d.recent(d.fresh[next-stored])) {
	}
	return endScan(dst, start, next, rows)
}

func (d *disk) queryRange(dst []byte, q keyRange) []byte {
	// The page and the key that follows it are among the first limit+1 keys of the view and of the fresh keys.
	var keys [][]byte
	d.fail(d.view.Range(tables.Keys, appendKeysKey(nil, q.from), func(key, _ []byte) bool {
		keys = append(keys, key[1:])
		return len(keys) <= q.limit
	}))
	key, stored := func(i int) []byte { return d.fresh[i] }, len(keys)
	d.order.extend(len(d.fresh), len(d.fresh), key)
	for i := range d.order.from(q.from, key) {
		if keys = append(keys, d.fresh[i]); len(keys)-stored > q.limit {
			break
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return q.appendPage(dst, func(yield func(record) bool) {
		for _, key := range keys {
			if !yield(d.lookup(key)) {
				return
			}
		}
	})
}
