package kv

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/wire"
)

// Query operations.
const (
	queryGet = 1 + iota
	queryScan
	queryDigest
	queryRange
	queryLive
	queryStats
)

// ErrQuery is returned for a malformed or unsupported query.
var ErrQuery = errors.New("kv: not a query")

// scanBytesMax is the size at which a scan page ends. It leaves space in the answer for one more row of maximum size.
const scanBytesMax = wire.QueryBytesMax - wire.CommandBytesMax - KeyBytesMax - 64

// ScanRowsMax is the maximum number of rows in one page of a scan.
const ScanRowsMax = 1 << 16

// AppendQueryGet appends a query for the value of key. Only KV supports it.
func AppendQueryGet(dst, key []byte) []byte { return append(append(dst, queryGet), key...) }

// AppendQueryScan appends a query for one page of up to limit rows, starting at row number from (the first row is 0). A
// limit of 0, or above ScanRowsMax, means ScanRowsMax. A page may have fewer rows than limit; continue at
// ScanPage.NextRow.
//
// For KV, the rows are keys, and they include the values if values is true and only their hashes otherwise. For Null,
// the rows are sessions.
func AppendQueryScan(dst []byte, from uint64, limit int, values bool) []byte {
	dst = append(dst, queryScan)
	dst = binary.AppendUvarint(dst, from)
	dst = binary.AppendUvarint(dst, uint64(max(limit, 0)))
	if values {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// AppendQueryDigest appends a query for the digest of the state. Both KV and Null support it.
func AppendQueryDigest(dst []byte) []byte { return append(dst, queryDigest) }

// GetAnswer is the answer to a get query. Value aliases the encoded answer.
type GetAnswer struct {
	Status  Status    // StatusOK or StatusNotFound
	Version uint64    // for a key that was never written or was purged, the highest purged version, or 0
	Slot    wire.Slot // slot of the last write
	Value   []byte
}

// DecodeGetAnswer decodes the answer to a get query.
func DecodeGetAnswer(p []byte) (GetAnswer, error) {
	if len(p) == 0 || p[0] >= byte(statusEnd) {
		return GetAnswer{}, fmt.Errorf("%w: answer of %d bytes", ErrMalformed, len(p))
	}
	d := decode(p[1:])
	a := GetAnswer{Status: Status(p[0]), Version: d.Uvarint(), Slot: wire.Slot(d.Uvarint())}
	a.Value = d.Rest
	return a, d.err()
}

// Digest is a summary of a state.
type Digest struct {
	Hash     uint64    // the StateHash, equal on replicas that applied the same log
	Slot     wire.Slot // the last slot that contained a new (non-duplicate) command
	Rows     uint64    // number of keys (including deleted ones) for KV, or sessions for Null
	Commands uint64    // number of commands applied since slot 1
}

func appendDigest(dst []byte, d Digest) []byte {
	dst = le.AppendUint64(dst, d.Hash)
	dst = binary.AppendUvarint(dst, uint64(d.Slot))
	dst = binary.AppendUvarint(dst, d.Rows)
	return binary.AppendUvarint(dst, d.Commands)
}

// DecodeDigest decodes the answer to a digest query.
func DecodeDigest(p []byte) (Digest, error) {
	d := decode(p)
	g := Digest{Hash: d.Uint64(), Slot: wire.Slot(d.Uvarint()), Rows: d.Uvarint(), Commands: d.Uvarint()}
	return g, d.end()
}

// Stats describes the size of one group's store. It leaves out the receipts of idempotency keys.
type Stats struct {
	Live     uint64 // keys that have a value
	Deleted  uint64 // deleted keys that have not been purged
	Expiring uint64 // live keys that have a time to live
	Bytes    uint64 // the lengths of all keys and values, plus 32 for each live or deleted key
	Quota    uint64 // the limit for Bytes, or 0 if there is none
	Upgraded bool   // Level is above 0
	Level    uint64 // the level in force; it follows the cluster's with the next command, and never falls
	Base     uint64 // the version from which writes count after a restore or a refound, or 0
}

// AppendQueryStats appends a query for the store's Stats, which takes constant time.
func AppendQueryStats(dst []byte) []byte { return append(dst, queryStats) }

func (h *head) appendStats(dst []byte) []byte {
	for _, n := range [...]uint64{h.live, h.dead, h.timed, h.bytes, h.quota, h.level} {
		dst = binary.AppendUvarint(dst, n)
	}
	if h.base != 0 {
		dst = binary.AppendUvarint(dst, h.base)
	}
	return dst
}

// DecodeStats decodes the answer to a stats query. It ignores fields that a later build may append.
func DecodeStats(p []byte) (Stats, error) {
	d := decode(p)
	s := Stats{d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint(), false, d.Uvarint(), 0}
	if len(d.Rest) > 0 {
		s.Base = d.Uvarint()
	}
	s.Upgraded = s.Level > 0
	return s, d.err()
}

// ScanPage is one page of a scan. Iterate over its rows with Next or NextSession. The encoding is:
//
//	page      uvarint next row (0 on the last page) | uvarint total rows | rows
//	KV row    uvarint key length | key | flags u8 (1 present, 2 value follows) | uvarint version, slot |
//	          value hash u64, or uvarint length | value
//	Null row  session u64 | uvarint count | sum u64 | uvarint slot
type ScanPage struct {
	NextRow uint64 // first row of the next page, or 0 if this is the last page
	Rows    uint64 // total number of rows in the state when the page was read
	d       decoder
}

// DecodeScanPage decodes the header of a page. The returned page aliases p.
func DecodeScanPage(p []byte) (ScanPage, error) {
	s := ScanPage{d: decode(p)}
	s.NextRow, s.Rows = s.d.Uvarint(), s.d.Uvarint()
	return s, s.d.err()
}

// Row is one key in a scan. Key and Value alias the encoded page.
type Row struct {
	Key     []byte
	Present bool // false if the key was deleted
	Version uint64
	Slot    wire.Slot // slot of the last write
	Hash    uint64    // ValueHash of the value
	Value   []byte    // nil if the key was deleted or the scan asked only for hashes
}

const (
	rowPresent = 1
	rowValue   = 2
)

// ValueHash returns the hash that a scan reports for value.
func ValueHash(value []byte) uint64 {
	var c chain
	c.add(0, value)
	return uint64(c)
}

// Next decodes the next row of a KV page. ok is false at the end of the page or after an error; see Err.
func (s *ScanPage) Next() (r Row, ok bool) {
	if len(s.d.Rest) == 0 || s.d.Bad {
		return r, false
	}
	r.Key = s.d.Bytes()
	flags := s.d.Byte()
	r.Present = flags&rowPresent != 0
	r.Version, r.Slot = s.d.Uvarint(), wire.Slot(s.d.Uvarint())
	if flags&rowValue != 0 {
		r.Value = s.d.Bytes()
		r.Hash = ValueHash(r.Value)
	} else {
		r.Hash = s.d.Uint64()
	}
	return r, !s.d.Bad
}

// SessionRow is a session in a scan of Null.
type SessionRow struct {
	Session wire.SessionID // 0 for blocks proposed outside a session
	Count   uint64         // number of commands
	Sum     uint64         // sum of their sequence numbers, modulo 2^64
	Slot    wire.Slot      // slot of the last command
}

// NextSession decodes the next row of a Null page. ok is false at the end of the page or after an error; see Err.
func (s *ScanPage) NextSession() (r SessionRow, ok bool) {
	if len(s.d.Rest) == 0 || s.d.Bad {
		return r, false
	}
	r = SessionRow{wire.SessionID(s.d.Uint64()), s.d.Uvarint(), s.d.Uint64(), wire.Slot(s.d.Uvarint())}
	return r, !s.d.Bad
}

// Err returns the error that stopped Next or NextSession, or nil if there was none.
func (s *ScanPage) Err() error { return s.d.err() }

// Query implements engine.StateMachine. It returns ErrQuery for a malformed query. An error of the store stops the node.
func (x *executor) Query(dst, req []byte) (_ []byte, err error) {
	switch keys, isRange := parseRange(req); {
	case x.err != nil:
	case len(req) == 0:
		err = ErrQuery
	case req[0] == queryGet:
		dst = appendGetAnswer(dst, x.visible(x.store.lookup(req[1:])))
	case req[0] == queryScan:
		dst, err = x.queryScan(dst, req[1:])
	case isRange:
		dst = x.appendPage(dst, keys)
	case req[0] == protocol.WatchAwait || req[0] == protocol.WatchNext:
		dst, err = x.queryChanges(dst, req)
	case req[0] == protocol.LockAwait:
		err = x.awaitLock(req[1:])
	case req[0] == protocol.LockQuery:
		dst, err = x.queryLock(dst, req[1:])
	case req[0] == protocol.QueryTime && len(req) == 1:
		dst = x.appendTime(dst)
	case req[0] == queryDigest && len(req) == 1:
		dst = appendDigest(dst, Digest{uint64(x.hash), x.slot, x.rows, x.commands})
	case req[0] == queryStats && len(req) == 1:
		dst = x.appendStats(dst)
	default:
		err = ErrQuery
	}
	if x.err != nil {
		err = fmt.Errorf("%w: %w", engine.ErrStoreFailed, x.err)
	}
	return dst, err
}

func appendGetAnswer(dst []byte, it item) []byte {
	status := StatusNotFound
	if it.present {
		status = StatusOK
	}
	dst = binary.AppendUvarint(appendResult(dst, status, it.version), uint64(it.slot))
	return append(dst, it.value...)
}

// parseScan decodes a scan request.
func parseScan(p []byte) (from, limit uint64, values bool, err error) {
	d := decode(p)
	from, limit, v := d.Uvarint(), d.Uvarint(), d.Byte()
	if d.end() != nil || v > 1 {
		return 0, 0, false, ErrQuery
	}
	return from, min(cmp.Or(limit, ScanRowsMax), ScanRowsMax), v == 1, nil
}

// appendScanHead appends the header of a last page. setNextRow can change that.
func appendScanHead(dst []byte, rows uint64) []byte {
	var next [binary.MaxVarintLen64]byte
	setNextRow(next[:], 0)
	return binary.AppendUvarint(append(dst, next[:]...), rows)
}

// setNextRow stores the first row of the next page in a page's header, as a uvarint of fixed width.
func setNextRow(page []byte, row uint64) {
	for i := range binary.MaxVarintLen64 - 1 {
		page[i] = byte(row) | 0x80
		row >>= 7
	}
	page[binary.MaxVarintLen64-1] = byte(row)
}

// scanReadMax bounds the bytes that one page of a scan reads, because commands wait meanwhile.
const scanReadMax = 8 << 20

func (x *executor) queryScan(dst, req []byte) ([]byte, error) {
	from, limit, values, err := parseScan(req)
	if err != nil {
		return dst, err
	}
	start, read := len(dst), 0
	dst = appendScanHead(dst, x.rows)
	for row, r := range x.store.rows(from) {
		if limit == 0 || len(dst)-start >= scanBytesMax || read >= scanReadMax {
			setNextRow(dst[start:], row)
			break
		}
		dst = appendRow(dst, x.visible(r), values)
		limit, read = limit-1, read+r.keyLen()+r.valueLen()
	}
	return dst, nil
}

func appendRow(dst []byte, it item, values bool) []byte {
	flags := byte(0)
	if it.present {
		flags = rowPresent
	}
	if values && it.present {
		flags |= rowValue
	}
	dst = append(wire.AppendCommand(dst, it.key), flags)
	dst = binary.AppendUvarint(dst, it.version)
	dst = binary.AppendUvarint(dst, uint64(it.slot))
	if flags&rowValue == 0 {
		return le.AppendUint64(dst, ValueHash(it.value))
	}
	return wire.AppendCommand(dst, it.value)
}

// decoder reports the failures of a wire.FieldDecoder as ErrMalformed.
type decoder struct{ wire.FieldDecoder }

func decode(p []byte) decoder { return decoder{wire.FieldDecoder{Rest: p}} }

func (d *decoder) err() error {
	if d.Bad {
		return fmt.Errorf("%w: truncated", ErrMalformed)
	}
	return nil
}

// end is like err, but also fails if unread bytes remain.
func (d *decoder) end() error {
	if len(d.Rest) != 0 {
		return fmt.Errorf("%w: %d bytes too many", ErrMalformed, len(d.Rest))
	}
	return d.err()
}
