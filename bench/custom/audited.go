package custom

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// audited wraps the user's state machine. It answers the audit's queries as kv.Null does.
type audited struct {
	inner engine.StateMachine

	counts  *kv.Null
	results uint32 // running checksum of inner's results

	replies engine.Replies
}

func audit(inner engine.StateMachine) engine.StateMachine {
	a := &audited{inner: inner, counts: kv.NewNull()}
	if disk, ok := inner.(engine.DiskStateMachine); ok {
		return auditedDisk{a, disk}
	}
	return a
}

func (a *audited) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	a.replies.Reset(b)
	a.inner.Apply(s, b, &a.replies)
	if err := a.replies.Err(); err != nil {
		out.Fail(err)
		return
	}
	for i := range b.BlockCount() {
		results, count := a.replies.Block(i)
		a.results = crc32.Update(a.results, wire.Castagnoli, results)
		for range count {
			size, n := binary.Uvarint(results)
			out.Append(results[n : n+int(size)])
			results = results[n+int(size):]
		}
	}
	a.replies.Reset(b)
	a.counts.Apply(s, b, &a.replies)
}

func (a *audited) SetTime(now time.Time) {
	if c, ok := a.inner.(engine.Clocked); ok {
		c.SetTime(now)
	}
}

func (a *audited) Query(dst, req []byte) ([]byte, error) {
	if req, ok := bytes.CutPrefix(req, []byte(own.AuditPrefix)); ok {
		return a.counts.Query(dst, req)
	}
	return a.inner.Query(dst, req)
}

func (a *audited) QueryConcurrency(req []byte) int {
	if c, ok := a.inner.(engine.ConcurrentQuerier); ok && !bytes.HasPrefix(req, []byte(own.AuditPrefix)) {
		return c.QueryConcurrency(req)
	}
	return 0
}

func (a *audited) BeginQuery(req []byte) func(dst []byte) ([]byte, error) {
	return a.inner.(engine.ConcurrentQuerier).BeginQuery(req)
}

func (a *audited) StateHash() uint64 {
	hash := a.counts.StateHash() + uint64(a.results)
	if h, ok := a.inner.(engine.Hasher); ok {
		hash ^= h.StateHash()
	}
	return hash
}

// save returns the wrapper's own state: a.results u32 | snapshot of a.counts.
func (a *audited) save() []byte {
	p := bytes.NewBuffer(binary.LittleEndian.AppendUint32(nil, a.results))
	counts, _ := a.counts.Snapshot() // neither this nor writing to memory can fail
	defer counts.Release()
	_, _ = counts.WriteTo(p)
	return p.Bytes()
}

func (a *audited) load(p []byte) error {
	if len(p) < 4 {
		return errors.New("custom: the audit's state is truncated")
	}
	a.results = binary.LittleEndian.Uint32(p)
	return a.counts.Restore(bytes.NewReader(p[4:]))
}

func (a *audited) Snapshot() (engine.Snapshot, error) {
	inner, err := a.inner.Snapshot()
	if err != nil {
		return nil, err
	}
	own := a.save()
	return snapshot{inner, append(binary.LittleEndian.AppendUint32(nil, uint32(len(own))), own...)}, nil
}

// snapshot puts the wrapper's state, prefixed with its length, before the user's.
type snapshot struct {
	engine.Snapshot
	head []byte
}

func (s snapshot) WriteTo(w io.Writer) (int64, error) {
	if _, err := w.Write(s.head); err != nil {
		return 0, err
	}
	n, err := s.Snapshot.WriteTo(w)
	return int64(len(s.head)) + n, err
}

func (a *audited) Restore(src io.Reader) error {
	var size uint32
	if err := binary.Read(src, binary.LittleEndian, &size); err != nil {
		return err
	}
	own, err := io.ReadAll(io.LimitReader(src, int64(size)))
	if err != nil {
		return err
	}
	return errors.Join(a.load(own), a.inner.Restore(src))
}

// auditedDisk wraps a state machine on disk. It appends the wrapper's state to the mark, so that the two are committed
// together.
type auditedDisk struct {
	*audited
	disk engine.DiskStateMachine
}

func (a auditedDisk) Open(dir string) (string, error) {
	stored, err := a.disk.Open(dir)
	if stored == "" || err != nil {
		return "", err
	}
	mark, text, _ := strings.Cut(stored, "\n")
	own, err := hex.DecodeString(text)
	if err = errors.Join(err, a.load(own)); err != nil {
		return "", errors.Join(err, a.disk.Close())
	}
	return mark, nil
}

func (a auditedDisk) Commit(mark string) (string, error) {
	stored, err := a.disk.Commit(mark + "\n" + hex.EncodeToString(a.save()))
	durable, _, _ := strings.Cut(stored, "\n")
	return durable, err
}

func (a auditedDisk) Close() error { return a.disk.Close() }
