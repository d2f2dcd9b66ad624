package wal

import (
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// Stats holds the log's counters since Open. Live, Spare and Size are gauges, and all other fields only increase.
type Stats struct {
	Fsyncs   uint64 // fdatasync calls on the log
	Groups   uint64 // commit groups written by Append and Trim
	Records  uint64
	Bytes    uint64 // total size of the records written
	Written  uint64 // the Bytes field plus headers and padding to the next sector; end markers are not counted
	Live     int64  // segments still needed, including the active one
	Spare    int64  // spare segments waiting to be reused
	Size     int64  // total size of the live and spare segments in bytes
	Recycled uint64 // obsolete segments that were turned into spares
	Created  uint64 // segment files created
	Removed  uint64 // obsolete segments that were removed instead of being kept as spares
}

type stats struct {
	fsyncs, groups, records, bytes, written, recycled, created, removed aligned.Uint64
	live, spare, size                                                   aligned.Int64
}

// Stats returns the current counters. It is safe to call from any goroutine. Each counter is read atomically, but the
// result is not a consistent snapshot of all of them.
func (l *Log) Stats() Stats {
	s := &l.stats
	return Stats{
		Fsyncs: s.fsyncs.Load(), Groups: s.groups.Load(), Records: s.records.Load(), Bytes: s.bytes.Load(),
		Written: s.written.Load(), Live: s.live.Load(), Spare: s.spare.Load(), Size: s.size.Load(),
		Recycled: s.recycled.Load(), Created: s.created.Load(), Removed: s.removed.Load(),
	}
}

// Durable returns the LSN up to which the log is durable. It is safe to call from any goroutine.
func (l *Log) Durable() wire.LSN { return wire.LSN(l.durable.Load()) }
