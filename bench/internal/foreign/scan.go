package foreign

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/wire"
)

// This file translates the load's scans, whose formats package kv describes.

// parseQuery decodes a get, for which records is 0, or a live query without a budget. Both end with the key.
func parseQuery(req []byte) (key uint32, records int, ok bool) {
	head := req[:max(len(req)-load.KeySize, 0)]
	if len(head) > 2 {
		limit, _ := binary.Uvarint(head[2:])
		records = int(limit)
	}
	key, ok = load.ParseKey(req[len(head):])
	return key, records, ok
}

// scan answers with a kv.RangePage.
func (t *target) scan(ctx context.Context, c call) load.Reply {
	const presentWithValue = 3
	page := make([]byte, 4, c.scan*(t.g.first.Values.Sizes.Max()+32))
	end := keyName(c.key + uint32(c.scan)) // the load numbers its keys consecutively
	err := scan(ctx, t.client, keyName(c.key), end, c.scan, c.stale, func(key, value []byte) {
		page = append(wire.AppendCommand(page, key), presentWithValue, 0, 0)
		page = wire.AppendCommand(page, value)
	})
	if err != nil {
		return load.Reply{Outcome: load.Failed, Err: err}
	}
	binary.LittleEndian.PutUint32(page, uint32(len(page)-4))
	return load.Reply{Result: append(page, 0)}
}

func scan(ctx context.Context, c system.Client, from, end string, limit int, stale bool, each func(key, value []byte)) error {
	if s, ok := c.(system.RangeScanner); ok {
		return s.ScanRange(ctx, from, end, limit, stale, each)
	}
	if s, ok := c.(system.Scanner); ok {
		return s.Scan(ctx, from, limit, stale, each)
	}
	return system.NotExecuted(errors.New("the adapter sets Info.Scans, but its client is not a system.Scanner"))
}

// ScanRange implements system.RangeScanner.
func (c *routed) ScanRange(ctx context.Context, from, end string, limit int, stale bool, each func(key, value []byte)) error {
	conn := c.begin()
	return c.end(conn, scan(ctx, conn.Client, from, end, limit, stale, each))
}
