// Package backup copies the state of a running cluster into a backup archive.
package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

const (
	backupStall   = 10 * time.Second // how long a backup waits without progress before it asks another node
	electionWait  = 10 * time.Second // how long a backup waits for a group without a quorum
	retryInterval = 50 * time.Millisecond
)

// Write writes an archive of all groups to out. It contains every write that was acknowledged before the call.
func Write(ctx context.Context, nodes admin.Nodes, out io.Writer, warnf func(string, ...any)) error {
	c := &copier{
		dial:  func(ctx context.Context) (admin.Conns, error) { return dial(ctx, nodes) },
		warnf: warnf, stall: backupStall, quorumWait: electionWait,
	}
	return c.copyAll(ctx, offline.NewBackupWriter(out))
}

// copier downloads the groups of a running cluster.
type copier struct {
	dial       func(context.Context) (admin.Conns, error)
	warnf      func(format string, args ...any)
	stall      time.Duration
	quorumWait time.Duration

	uuid    string      // UUID of the cluster that is being copied, or "" if it has none yet
	sources admin.Conns // the cluster's nodes, except those that have failed since the last dial
}

// copyAll writes every group to w, and ends the archive.
func (c *copier) copyAll(ctx context.Context, w *offline.BackupWriter) error {
	defer c.disconnect()
	groups := 1
	for g := 1; g <= groups; g++ {
		t := &groupTransfer{copier: c, group: wire.GroupID(g), w: w, limit: c.stall, reported: time.Now()}
		b, err := t.run(ctx)
		if err == nil && g > 1 && b.Groups != groups {
			err = fmt.Errorf("node %d has %d groups, but another node has %d", b.Node, b.Groups, groups)
		}
		if err != nil {
			return fmt.Errorf("backup of group %d: %w", g, err)
		}
		groups = b.Groups
		c.warnf("group %d: slot %d, %d bytes, from node %d", g, b.Slot, b.Size, b.Node)
	}
	return w.Close()
}

// connect dials the nodes, and keeps those that belong to the cluster.
func (c *copier) connect(ctx context.Context) (err error) {
	if c.sources, err = c.dial(ctx); err != nil {
		return err
	}
	if c.uuid != "" {
		c.drop(func(s *admin.Conn) bool { return s.Founding != c.uuid })
		return nil
	}
	if c.uuid, err = chooseCluster(ctx, c.stall, c.sources); err != nil {
		return err
	}
	c.drop(func(s *admin.Conn) bool {
		if s.Founding != c.uuid && s.Founding != "" {
			c.warnf("%v is ignored, because it belongs to another cluster with the same ID", s)
		}
		return s.Founding != c.uuid
	})
	return nil
}

func (c *copier) disconnect() { c.drop(func(*admin.Conn) bool { return true }) }

// drop disconnects from the sources that match.
func (c *copier) drop(match func(*admin.Conn) bool) {
	c.sources = slices.DeleteFunc(c.sources, func(s *admin.Conn) bool {
		if !match(s) {
			return false
		}
		s.Close()
		return true
	})
}

// readPoint returns a slot of group g that covers every acknowledged write. If no quorum confirms one, it retries for
// up to c.quorumWait, because the group may be electing a leader.
func (c *copier) readPoint(ctx context.Context, g wire.GroupID) (p readPoint, err error) {
	for begun := time.Now(); ; time.Sleep(retryInterval) {
		if err = nil; len(c.sources) == 0 {
			err = c.connect(ctx)
		}
		if err == nil {
			if p, err = takeReadPoint(ctx, c.stall, c.sources, g); err == nil {
				return p, nil
			}
		}
		c.disconnect()
		// A newly bootstrapped cluster can look like several clusters until all of its nodes have learned the UUID.
		transient := errors.Is(err, errNoQuorum) || errors.Is(err, admin.ErrSeveralClusters)
		if !transient || ctx.Err() != nil || time.Since(begun) >= c.quorumWait {
			return p, err
		}
	}
}

// groupTransfer is the download of one group.
type groupTransfer struct {
	*copier
	group wire.GroupID
	w     *offline.BackupWriter

	limit time.Duration // how long to wait without progress; doubles in each round
	slow  bool          // in this round, a node answered, but showed no progress with its snapshot

	mu       sync.Mutex
	reported time.Time // when progress was last printed
}

// report prints the transfer's progress, unless it has done so recently.
func (t *groupTransfer) report(s *admin.Conn, format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.reported) >= t.stall/2 {
		t.reported = time.Now()
		t.warnf("group %d: %v %s", t.group, s, fmt.Sprintf(format, args...))
	}
}

// transferRounds is how many times every node may fail to send a group before the backup gives up.
const transferRounds = 2

// run tries the nodes in turn until one sends the group's snapshot. A node may be working although it shows no
// progress, for example while its state machine commits. So a round with such a node does not count toward transferRounds.
// The node keeps writing, and a later round finds the snapshot ready.
func (t *groupTransfer) run(ctx context.Context) (b engine.Backup, err error) {
	var first readPoint
	for failed := 0; failed < transferRounds; t.limit *= 2 {
		p, noPoint := t.readPoint(ctx, t.group)
		if noPoint != nil {
			return b, noPoint
		}
		if first.By == nil || first.By.Founding == "" {
			first = p
		}
		p.Slot = first.Slot // keep the first round's slot, or the nodes would have to start a new snapshot
		t.slow = false
		if b, err = t.round(ctx, p); err == nil || t.w.Err() != nil || ctx.Err() != nil ||
			errors.Is(err, errDiverged) {
			return b, err
		}
		if !t.slow {
			failed++
		}
		t.disconnect()
	}
	return b, err
}

// errOtherLog means that a node may not have the same log as the leader, so its state must not be backed up.
var errOtherLog = errors.New("it does not follow the leader")

// round tries each source once that agrees with the majority.
func (t *groupTransfer) round(ctx context.Context, p readPoint) (b engine.Backup, err error) {
	order, err := t.soundSources(ctx, p)
	if len(order) == 0 {
		return b, cmp.Or(err, errNoAnswer)
	}
	order = slices.Clone(order)
	slices.SortStableFunc(order, func(a, b *admin.Conn) int { return p.rank(a) - p.rank(b) })
	for _, s := range order {
		if b, err = t.download(ctx, p, s); err == errOtherLog {
			continue
		}
		if err == nil || t.w.Err() != nil {
			return b, t.w.Err()
		}
		if ctx.Err() != nil {
			return b, fmt.Errorf("waiting for %v: %w", s, ctx.Err())
		}
		err = fmt.Errorf("%v: %w", s, err)
		t.warnf("group %d: no copy from %v", t.group, err)
		t.drop(func(o *admin.Conn) bool { return o == s })
	}
	return b, err
}

// download copies the group's snapshot from node s into the archive. It fails unless s can supply a state that includes
// slot p.Slot.
func (t *groupTransfer) download(ctx context.Context, p readPoint, s *admin.Conn) (b engine.Backup, err error) {
	var status engine.Status
	if err := t.status(ctx, s, &status); err != nil {
		return b, err
	}
	if !p.sameLog(s, &status) {
		return b, errOtherLog
	}
	if err = t.await(ctx, s, fmt.Sprint("backup ", p.Slot), status.SnapshotProgress, &b); err != nil {
		t.slow = t.slow || errors.Is(err, errNoProgress)
		return b, err
	}
	if b.Group != t.group || b.Slot < p.Slot {
		return b, fmt.Errorf("it offers slot %d of group %d, but the backup needs slot %d", b.Slot, b.Group, p.Slot)
	}
	t.w.BeginGroup(b.Group, b.Slot, b.Size, &b)
	if b.Size == 0 {
		return b, t.w.Err()
	}
	check := snapshot.NewCheck()
	for t.w.Left() > 0 && t.w.Err() == nil {
		piece, err := ask(ctx, s, t.limit, t.group, "backup next")
		if err != nil {
			return b, err
		}
		if len(piece) == 0 || int64(len(piece)) > t.w.Left() {
			return b, io.ErrUnexpectedEOF
		}
		check.Write(piece)
		t.w.Append(piece)
		t.report(s, "has sent %d%% of %s", 100-100*uint64(t.w.Left())/b.Size, units.Bytes(float64(b.Size)))
	}
	return b, check.Err()
}

var errNoProgress = errors.New("its snapshot has shown no progress")

// await runs an operation for which node s reads its whole state, and decodes the answer. It waits as long as the node's
// SnapshotProgress keeps rising from start, because asking another node would make that one read its state too.
func (t *groupTransfer) await(ctx context.Context, s *admin.Conn, op string, start uint64, into any) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var text []byte
	done := make(chan error, 1)
	go func() {
		var err error
		text, err = s.AdminOf(ctx, t.group, op)
		done <- err
	}()
	for seen, moved := start, time.Now(); time.Since(moved) < t.limit; {
		select {
		case err := <-done:
			if err == nil {
				err = json.Unmarshal(text, into)
			}
			return err
		case <-time.After(t.stall / 10):
		}
		var status engine.Status
		if err := t.status(ctx, s, &status); err != nil {
			return err
		}
		if status.SnapshotProgress > seen {
			seen, moved = status.SnapshotProgress, time.Now()
			t.report(s, "is preparing its snapshot: %s written or verified", units.Bytes(float64(seen-start)))
		}
	}
	return fmt.Errorf("%w for %v", errNoProgress, t.limit)
}
