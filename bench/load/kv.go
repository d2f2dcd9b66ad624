package load

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// keyspace names the keys of a load. Its value is their prefix.
type keyspace string

// keyBytesMax bounds a key with its prefix, so that it fits a buffer on the stack and its length takes one byte.
const keyBytesMax = 48

func (c *Config) keyspace() keyspace { return keyspace(c.plan().KeyPrefix) }

func (k keyspace) name(buffer *[keyBytesMax]byte, key uint32) []byte {
	if k == "" {
		return AppendKey(buffer[:0], key)
	}
	return AppendKey(append(buffer[:0], k...), key)
}

// parse is the inverse of name.
func (k keyspace) parse(name []byte) (key uint32, ok bool) {
	if rest, ok := bytes.CutPrefix(name, []byte(k)); ok {
		return ParseKey(rest)
	}
	return 0, false
}

// groupOf returns the group that a key belongs to.
func (k keyspace) groupOf(key uint32, groups int) wire.GroupID {
	var buffer [keyBytesMax]byte
	return kv.GroupOf(k.name(&buffer, key), groups)
}

// appendWrite appends a put command that writes the value for stamp s to key.
func (k keyspace) appendWrite(dst []byte, key uint32, v *Values, s Stamp) []byte {
	var buffer [keyBytesMax]byte
	dst = kv.AppendPut(dst, k.name(&buffer, key), nil)
	return v.Append(dst, s) // a put's value is the rest of the command
}

// writtenValue returns the value in a command built by appendWrite.
func writtenValue(cmd []byte) []byte { return cmd[2+int(cmd[1]):] }

// appendRead appends a read of key: a log command if inLog is true, and a query otherwise.
func (k keyspace) appendRead(dst []byte, key uint32, inLog bool) []byte {
	var buffer [keyBytesMax]byte
	if inLog {
		return kv.AppendGet(dst, k.name(&buffer, key))
	}
	return kv.AppendQueryGet(dst, k.name(&buffer, key))
}

// results inspects the results in reply r, and stores those for the history's sampled keys in f.ops. It also counts the
// key hits and misses in f.lookups, but skips the operations before position measured, which belong to the warm-up.
//
// refused is the number of results with a status other than OK or NotFound. It is 0 if the reply carries no results, as
// with the null state machine. hasResults reports whether every operation in f.ops got its result.
func (f *submission) results(r *Reply, measured uint32) (refused int, hasResults bool) {
	ops := f.ops
	switch {
	case r.Answers != nil:
		return f.answers(r.Answers, measured)
	case f.query:
		if measured == 0 {
			f.countLookup(r.Result, true)
		}
		return 0, len(ops) == 1 && ops[0].TakeAnswer(r.Result)
	}
	kinds := f.readCursor()
	one := func(at uint32, result []byte) {
		if read := kinds.isRead(at); at >= measured {
			f.countLookup(result, read)
		}
		if !expected(result) {
			refused++
			f.noteOverQuota(at, result)
		}
		if len(ops) > 0 && ops[0].At == at && ops[0].Take(result) {
			ops = ops[1:]
		}
	}
	if len(r.Result) > 0 {
		one(0, r.Result)
	}
	for at := uint32(0); ; at++ {
		result, ok := r.Results.Next()
		if !ok {
			return refused, len(ops) == 0
		}
		one(at, result)
	}
}

func overQuota(result []byte) bool { return len(result) > 0 && kv.Status(result[0]) == kv.StatusQuota }

// noteOverQuota keeps the write at position at out of the ledger, if the store's quota refused it.
func (f *submission) noteOverQuota(at uint32, result []byte) {
	if reads, isRead := slices.BinarySearch(f.readAt, at); overQuota(result) && !isRead {
		f.keys[int(at)-reads] = noKey
	}
}

// answers is like submission.results for the answers to a list of queries. hasResults is also false if the sampled keys
// were read at different slots, because the history can record only one slot for the entire list.
func (f *submission) answers(from Answers, measured uint32) (refused int, hasResults bool) {
	ops, hasResults := f.ops, true
	for at := uint32(0); ; at++ {
		answer, slot, ok := from.Next()
		if !ok {
			return refused, hasResults && len(ops) == 0 && len(f.ops) > 0
		}
		if at >= measured {
			f.countLookup(answer, true)
		}
		if !expected(answer) {
			refused++
		}
		if len(ops) == 0 || ops[0].At != at {
			continue
		}
		place := uint64(slot) << 16
		hasResults = hasResults && ops[0].TakeAnswer(answer) && (len(ops) == len(f.ops) || place == f.place)
		f.place, ops = place, ops[1:]
	}
}

// Lookups counts acknowledged operations by whether their key existed. It counts only operations whose result the
// target reported.
type Lookups struct {
	Hits, Misses     uint64 // reads that found their key, and reads that did not
	Updates, Inserts uint64 // writes to an existing key, and writes that created the key
}

// countLookup classifies an operation. Its result starts with a status byte, followed by the key's version.
func (f *submission) countLookup(result []byte, read bool) {
	l := &f.lookups
	if len(result) < 2 {
		return
	}
	switch status := kv.Status(result[0]); {
	case status == kv.StatusNotFound:
		l.Misses++
	case status != kv.StatusOK:
	case read:
		l.Hits++
	case f.created(result[1:]):
		l.Inserts++
	default:
		l.Updates++
	}
}

// created reports whether the write that got the encoded version created its key.
func (f *submission) created(encoded []byte) bool {
	plan := f.driver.worker.run.config.plan()
	if plan.PurgedVersions == nil {
		return encoded[0] == 1
	}
	version, _ := binary.Uvarint(encoded)
	return version == plan.PurgedVersions[f.group-1]+1
}

func (l *Lookups) add(o Lookups) {
	l.Hits, l.Misses = l.Hits+o.Hits, l.Misses+o.Misses
	l.Updates, l.Inserts = l.Updates+o.Updates, l.Inserts+o.Inserts
}

func expected(result []byte) bool {
	return len(result) > 0 && (result[0] == byte(kv.StatusOK) || result[0] == byte(kv.StatusNotFound))
}

// Audit reads the entire state of one replica and compares it with the ledger. query must run a query of package kv
// against that replica. Wait for all replicas to converge first, because a lagging replica appears to have lost
// acknowledged writes. If query fails or returns a malformed answer, Audit returns an error and no findings.
func (l *Ledger) Audit(query func(req []byte) ([]byte, error)) (*Findings, error) {
	return l.AuditGroups(1, func(_ wire.GroupID, req []byte) ([]byte, error) { return query(req) })
}

// AuditGroups is like Audit for a load on groups 1 through groups. query must run the request against the given group.
func (l *Ledger) AuditGroups(groups int, query func(group wire.GroupID, req []byte) ([]byte, error)) (*Findings, error) {
	var failed error
	pages := func(yield func(wire.GroupID, *kv.ScanPage) bool) {
		for group := wire.GroupID(1); int(group) <= groups; group++ {
			for from, more := uint64(0), true; more; {
				answer, err := query(group, kv.AppendQueryScan(nil, from, 0, false))
				page, malformed := kv.DecodeScanPage(answer)
				if err = cmp.Or(err, malformed); err != nil {
					failed = fmt.Errorf("load: audit: scan of group %d from row %d: %w", group, from, err)
					return
				}
				if !yield(group, &page) {
					return
				}
				from, more = page.NextRow, page.NextRow != 0
			}
		}
	}
	var f *Findings
	if l.SM == Null {
		f = l.auditSessions(rows(pages, (*kv.ScanPage).NextSession, &failed))
	} else {
		f = l.auditKeys(groups, rows(pages, (*kv.ScanPage).Next, &failed))
	}
	if failed != nil {
		return nil, failed
	}
	return f, nil
}

// rows iterates over the rows of all pages and yields each with its group.
func rows[R any](pages iter.Seq2[wire.GroupID, *kv.ScanPage], next func(*kv.ScanPage) (R, bool),
	failed *error) iter.Seq2[wire.GroupID, R] {
	return func(yield func(wire.GroupID, R) bool) {
		for group, page := range pages {
			for row, ok := next(page); ok; row, ok = next(page) {
				if !yield(group, row) {
					return
				}
			}
			if err := page.Err(); err != nil {
				*failed = fmt.Errorf("load: audit: %w", err)
				return
			}
		}
	}
}
