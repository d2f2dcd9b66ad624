package kv

import (
	"crypto/sha256"
	"io"

	"github.com/paxbench/paxbench/engine"
)

// StateSize implements engine.Sizer.
func (e *executor) StateSize() engine.StateSize {
	return engine.StateSize{Bytes: e.head.bytes, Quota: e.head.quota, Keys: e.head.live, DeletedKeys: e.head.dead}
}

// Digest implements engine.Digester. It adds up the records' hashes, because the stores write them in different orders.
func (*executor) Digest(snapshot io.Reader) ([]byte, error) {
	var sum uint64
	var buf []byte
	h, err := readSnapshot(snapshot, func(it *item) error {
		buf = append(buf[:0], it.flags())
		for _, v := range [...]uint64{it.row, it.version, uint64(it.slot), it.deadline, uint64(len(it.key))} {
			buf = le.AppendUint64(buf, v)
		}
		buf = append(append(buf, it.key...), it.value...)
		hash := sha256.Sum256(buf)
		sum += le.Uint64(hash[:])
		return nil
	})
	hash := sha256.Sum256(h.marshal(le.AppendUint64(nil, sum)))
	return hash[:], err
}
