package kvclient

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

const (
	attemptTime = upkeep.NewsWait + 2*time.Second // after this much silence, a watch tries the next node
	giveUpTime  = 10 * time.Second                // a watch fails when its attempts have failed for this long
	retryPause  = 50 * time.Millisecond
)

// A follower reads one group's changes for a watch. Package protocol describes how.
type follower struct {
	protocol.WatchRequest
	nodes   nodes
	group   wire.GroupID
	uuid    string
	batches chan<- batch

	// A watch's followers share one page's worth of memory. Only the one that has the turn may fetch a row that exceeds
	// its budget.
	budget uint64
	turn   chan struct{}
	large  bool // the next query needs the turn, because its row exceeds the budget or memory is short

	memory  *watchMemory
	charged int // bytes, for the next batch

	ahead   map[string]uint64 // the versions that were read from a slot that Position.Slot does not cover yet
	started bool              // a node has answered
	current node              // a node that is known to have reached the position
	drained bool              // the node had no more to deliver
}

// A batch is what a follower has read in one query.
type batch struct {
	group   wire.GroupID
	uuid    string
	rows    []kv.Row
	slot    wire.Slot // every change up to this slot has been read; Nowhere during a listing or inside a slot
	hasTurn bool      // the receiver must release the turn
	charged int       // the receiver must give these bytes back
}

// run sends batches until it fails.
func (f *follower) run(ctx context.Context) error {
	var failing time.Time
	hasTurn := false
	for failures := 0; ; {
		if f.large && !hasTurn {
			select {
			case f.turn <- struct{}{}:
				hasTurn = true
			case <-ctx.Done():
				return nil
			}
		}
		f.setBudget()
		began := time.Now()
		a, uuid, err := f.ask(ctx)
		if err != nil {
			if hasTurn {
				<-f.turn
				hasTurn = false
				f.memory.add(-f.settle(nil)) // the next holder of the turn may wait for it
			}
			if failures++; failures == 1 {
				failing = began
			}
			if _, local := f.nodes.(localNode); local && errors.Is(err, engine.ErrClosed) {
				return err
			}
			if time.Since(failing) >= giveUpTime && failures >= f.nodes.count() {
				if !errors.Is(err, upkeep.ErrTooManyWatches) {
					err = fmt.Errorf("no node that reaches a quorum answers: %w", err)
				}
				return fmt.Errorf("kv: the watch has ended because %w", err)
			}
			if await.Sleep(ctx, retryPause) != nil {
				return nil
			}
			continue
		}
		if f.uuid != uuid && (f.uuid != "" || f.Slot != protocol.Nowhere && !f.started) {
			return errRestored
		}
		f.uuid, f.started, failures = uuid, true, 0
		if size := len(a.Changes) + len(a.Page); !f.admit(size) {
			a = protocol.WatchAnswer{} // a follower that waits holds no answer
			f.makeRoom(ctx, size)
			continue
		}
		rows, err := f.advance(&a)
		if err != nil {
			return err
		}
		if !f.drained && f.memory.short() {
			f.large = true
		}
		charged := f.settle(rows)
		b := batch{f.group, uuid, rows, f.Slot, hasTurn, charged}
		if f.Listing || f.Skip > 0 {
			b.slot = protocol.Nowhere
		}
		select {
		case f.batches <- b:
			hasTurn = false
		case <-ctx.Done():
			return nil
		}
	}
}

// setBudget sets the size of the next answer.
func (f *follower) setBudget() {
	f.Overdraw = f.large && f.memory.pages != nil
	switch {
	case !f.large:
		f.Budget = f.budget
	case !f.Overdraw:
		f.Budget = 0
	case f.charged > 0 || f.memory.short():
		f.Budget = smallPageBytes
	default:
		f.Budget = watchPageBytes
	}
}

// ask sends the next query to a node, after waiting for news if there was none.
func (f *follower) ask(parent context.Context) (a protocol.WatchAnswer, uuid string, err error) {
	ctx, cancel := await.WithIdleTimeout(parent, attemptTime)
	defer cancel()
	n, err := f.nodes.pick(ctx)
	if err != nil {
		return a, "", err
	}
	if n != f.current || f.drained {
		q := f.WatchRequest
		if q.Listing { // there is no news to wait for, but a new node must catch up first
			q.Slot = protocol.Nowhere
		}
		err = n.await(ctx, f.group, q.Encode(protocol.WatchAwait))
	}
	var p []byte
	if err == nil {
		p, uuid, err = n.query(ctx, f.group, f.Encode(protocol.WatchNext))
	}
	switch {
	case err != nil:
	case uuid == "" && f.uuid != "":
		err = errors.New("the node does not know its cluster yet")
	case !a.Decode(p):
		err = fmt.Errorf("%w: answer to a watch", kv.ErrMalformed)
	}
	if f.current = n; err != nil {
		f.current = nil
		if parent.Err() == nil && !errors.Is(err, upkeep.ErrTooManyWatches) { // the client's other watches use n too
			f.nodes.failed(n)
		}
	}
	return a, uuid, err
}

// advance moves the position past an answer, and returns the rows to deliver.
func (f *follower) advance(a *protocol.WatchAnswer) ([]kv.Row, error) {
	switch {
	case a.Status == protocol.WatchGone:
		return nil, errCompacted
	case a.Status == protocol.WatchLost && f.Slot != protocol.Nowhere && a.Slot < f.Slot:
		return nil, errRestored
	case a.Status == protocol.WatchLost && len(f.Cursor) > 0:
		return nil, ErrBehind
	case a.Status == protocol.WatchLost:
		if !f.Listing {
			f.Listing, f.Since = true, f.Slot
		}
		f.Position, f.drained, f.large = a.Position, false, false
		return nil, nil
	}
	was := f.Slot
	feed, err := decodeChanges(a.Changes)
	f.Position, f.drained, f.large = a.Position, a.Status == protocol.WatchCurrent, a.Status == protocol.WatchMore && len(feed.Rows) == 0
	rows := slices.DeleteFunc(feed.Rows, func(r kv.Row) bool {
		rest, ok := bytes.CutPrefix(r.Key, f.Prefix)
		return !ok || f.Listing && bytes.Compare(rest, f.Cursor) >= 0
	})
	if !f.Listing {
		if f.ahead == nil || f.Slot != was {
			f.ahead = map[string]uint64{}
		}
		for _, r := range rows {
			if r.Slot > f.Slot {
				f.ahead[string(r.Key)] = r.Version
			}
		}
	}
	if err == nil && f.Listing && f.drained {
		var page kv.RangePage
		page, err = decodePage(a.Page)
		next := bytes.Clone(bytes.TrimPrefix(page.Next, f.Prefix))
		f.large = page.More && !page.Sorting && len(page.Rows) == 0 && bytes.Equal(next, f.Cursor)
		page.Rows = slices.DeleteFunc(page.Rows, func(r kv.Row) bool { return r.Version <= f.ahead[string(r.Key)] })
		if rows, f.Listing, f.Cursor, f.drained = append(rows, page.Rows...), page.More, next, !page.More; !page.More {
			f.Cursor = nil
		}
	}
	return slices.DeleteFunc(rows, isReserved), err
}

// decodeChanges decodes the changes of an answer, which are the rows of a last page.
func decodeChanges(p []byte) (kv.RangePage, error) {
	return kv.DecodeRangePage(append(append(binary.LittleEndian.AppendUint32(nil, uint32(len(p))), p...), 0))
}
