package engine

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// A backup is a snapshot that a client downloads while the group keeps running. The client sends "backup SLOT" and
// receives the description of a snapshot that covers at least that slot. It then repeats "backup next" until the
// response is empty. The responses are the raw bytes of the snapshot file.

// Backup is the JSON response to the "backup SLOT" admin operation. Founders lists the cluster's initial members.
type Backup struct {
	Cluster  wire.ClusterID `json:"cluster"`
	Group    wire.GroupID   `json:"group"`
	Groups   int            `json:"groups"`
	Node     wire.NodeID    `json:"node"`
	Mode     string         `json:"mode"`
	Founders []wire.NodeID  `json:"founders"`
	Slot     wire.Slot      `json:"slot"` // the last slot that the snapshot covers
	Size     uint64         `json:"size"` // the snapshot's size in bytes

	GroupsFixed bool `json:"groups_fixed,omitempty"` // see Config.GroupsFixed
}

// backupTimeout is how long a backup waits for this node to apply the requested slot.
const backupTimeout = 10 * time.Second

// backupPollInterval is how often a backup checks whether its slot is applied and its snapshot is written.
const backupPollInterval = 5 * time.Millisecond

// backupRead is a snapshot that a client is downloading.
type backupRead struct {
	mu     sync.Mutex
	s      *snapshot.Sender
	closed bool
}

// open makes s the snapshot being downloaded and closes the previous one.
func (b *backupRead) open(s *snapshot.Sender) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.s != nil {
		b.s.Close()
	}
	if b.s = s; b.closed && s != nil {
		s.Close()
		b.s = nil
	}
}

// close releases the snapshot when the client's connection ends.
func (b *backupRead) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.open(nil)
}

// next returns the next chunk, which is empty at the end of the file. The lock serializes the reads of a client that
// pipelines its requests.
func (b *backupRead) next() ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.s == nil {
		return nil, errors.New("no backup has been started on this connection")
	}
	buf := make([]byte, min(b.s.Total(), wire.ControlBytesMax))
	_, n, err := b.s.Next(buf)
	return buf[:n], err
}

// backup handles "backup SLOT" and "backup next". It responds exactly once, through either reply (JSON) or chunk (raw
// bytes).
func (l *port) backup(g *Group, op string, reply func(wire.Status, any), chunk func([]byte)) {
	refuse := func(err error) { reply(wire.StatusInvalid, map[string]string{"error": err.Error()}) }
	work := func() {
		if op == "next" {
			p, err := l.copies.next()
			if err != nil {
				refuse(err)
				return
			}
			chunk(p)
			return
		}
		at, err := strconv.ParseUint(op, 10, 64)
		if err != nil {
			refuse(fmt.Errorf("backup %.20q: need a slot, or next", op))
			return
		}
		s, err := g.copyOf(wire.Slot(at))
		if err != nil {
			refuse(err)
			return
		}
		l.copies.open(s)
		c := &l.node.c
		reply(wire.StatusOK, Backup{
			Cluster: c.Cluster, Group: g.id, Groups: c.Groups, Node: c.Node, Mode: c.Mode.String(), Founders: c.nodes(),
			Slot: s.Slot(), Size: s.Total(),
			GroupsFixed: c.GroupsFixed,
		})
	}
	if !g.spawn(work) {
		reply(wire.StatusClosed, map[string]string{"error": "the node is stopping"})
	}
}

// copyOf opens a snapshot that covers at least the given slot, writing a new one if necessary.
func (g *Group) copyOf(at wire.Slot) (*snapshot.Sender, error) {
	if g.node.c.auxiliary() {
		return nil, errors.New("this auxiliary node keeps no state: use another node")
	}
	for begun := time.Now(); wire.Slot(g.applied.Load()) < at; {
		if time.Since(begun) > backupTimeout {
			return nil, fmt.Errorf("this node is at slot %d, behind the requested slot %d: use another node",
				g.applied.Load(), at)
		}
		if !g.node.sleep(backupPollInterval) {
			return nil, ErrClosed
		}
	}
	at = wire.Slot(g.applied.Load())
	for tried := false; g.snapshots.Newest() < at; tried = true {
		if !g.snapshots.Busy() {
			if why := g.snapshots.Fault(); why != "" && tried {
				return nil, fmt.Errorf("a snapshot cannot be written: %s", why)
			}
			g.applier.put(applyItem{kind: applySnapshot, asked: true})
		}
		if !g.node.sleep(backupPollInterval) {
			return nil, ErrClosed
		}
	}
	f, err := g.snapshots.Latest()
	if err != nil {
		return nil, err
	}
	return snapshot.NewSender(f, math.MaxInt)
}

// sleep waits for d. It returns false if the node stops first.
func (n *Node) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-n.stopping:
		return false
	}
}

// backupOp returns the argument of a "backup" operation. ok is false if op is a different operation.
func backupOp(op string) (arg string, ok bool) { return strings.CutPrefix(op, "backup ") }
