package custom

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// observer implements adminapi.Observer. It counts the commands, and answers the audit's queries, as kv.Null does.
type observer struct {
	settings *nodeconfig.Settings // those that the node runs with
	counts   *kv.Null
	results  uint64
	replies  engine.Replies
}

func (o *observer) Applied(s wire.Slot, b wire.Batch, results uint32) {
	const odd = 0x9E3779B97F4A7C15
	o.results = (o.results + uint64(results) + 1) * odd
	o.replies.Reset(b)
	o.counts.Apply(s, b, &o.replies)
}

func (o *observer) Results() uint64 { return o.results + o.counts.StateHash() }

func (o *observer) Query(dst, req []byte) ([]byte, error) {
	if string(req) == own.SettingsQuery {
		return json.Marshal(o.settings)
	}
	return o.counts.Query(dst, req)
}

// savedHead precedes the snapshot of the counts.
type savedHead struct{ Results, Size uint64 }

func (o *observer) Save() []byte {
	var body bytes.Buffer
	counts, _ := o.counts.Snapshot() // neither this nor writing to memory can fail
	defer counts.Release()
	_, _ = counts.WriteTo(&body)
	head, _ := binary.Append(nil, binary.LittleEndian, savedHead{o.results, uint64(body.Len())})
	return append(head, body.Bytes()...)
}

func (o *observer) Load(src io.Reader) error {
	var head savedHead
	if err := binary.Read(src, binary.LittleEndian, &head); err != nil {
		return fmt.Errorf("custom: the audit's state: %w", err)
	}
	o.results = head.Results
	return o.counts.Restore(io.LimitReader(src, int64(head.Size)))
}
