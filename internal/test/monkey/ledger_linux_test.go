package monkey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A ledger lists the acknowledged writes that the cluster must contain. Recovering as a new cluster may lose writes, so
// it starts a new ledger.
type ledger struct {
	mu     sync.Mutex
	writes []write
	closed bool // the cluster has been stopped and replaced by one with a new ledger
}

// A write is an acknowledged put. Each has its own key, so no later write can hide its loss.
type write struct {
	group wire.GroupID
	key   string
}

func (l *ledger) all() []write {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.writes)
}

func (l *ledger) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// newHistory closes the ledger, and opens one that starts with the given writes. No node may be running.
func (s *site) newHistory(kept []write) {
	s.ledger.mu.Lock()
	s.ledger.closed = true
	s.ledger.mu.Unlock()
	s.ledger, s.mistakes, s.pending, s.damaged = &ledger{writes: slices.Clip(kept)}, nil, nil, false
}

var lastKey aligned.Uint64

// A session is a client of one group that records its writes in a ledger.
type session struct {
	*client.Client
	site   *site
	ledger *ledger
	group  wire.GroupID
}

func (s *site) dial(ctx context.Context, l *ledger, group wire.GroupID, addrs []string) (c session, err error) {
	config := client.Config{Cluster: 7, Group: group, Addrs: addrs, Timeout: patient}
	if s.tls {
		if config.TLS, err = certs.Beside(s.path("certs/client-admin")).Load(); err != nil {
			return c, err
		}
	}
	c = session{site: s, ledger: l, group: group}
	c.Client, err = client.Dial(ctx, config)
	return c, err
}

func (c session) put(ctx context.Context) error {
	key := fmt.Sprint("key-", lastKey.Add(1))
	late := c.ledger.isClosed()
	if _, err := c.Do(ctx, kv.AppendPut(nil, []byte(key), []byte(key))); err != nil {
		return err
	}
	c.ledger.mu.Lock()
	defer c.ledger.mu.Unlock()
	if late {
		c.site.report(2, "a client of the earlier cluster had %s acknowledged by the new cluster", key)
	}
	c.ledger.writes = append(c.ledger.writes, write{c.group, key})
	return nil
}

// writesOf returns how often a key with the given version was written, if that was rarely. After a restore, versions count
// from that of a slot.
func writesOf(version uint64) uint64 {
	if version < 1<<32 {
		return version
	}
	return version % 32
}

// audit reads all keys of the group linearizably. It fails the sequence if a write in the ledger is missing or was
// executed twice. It returns an error only if it cannot read.
func (c session) audit(ctx context.Context, where string) error {
	writes := c.ledger.all()
	versions := map[string]uint64{}
	for row := uint64(0); ; {
		answer, err := c.Query(ctx, kv.AppendQueryScan(nil, row, 0, false), wire.QueryLinearizable)
		if err != nil {
			return err
		}
		page, err := kv.DecodeScanPage(answer)
		for r, ok := page.Next(); ok; r, ok = page.Next() {
			versions[string(r.Key)] = writesOf(r.Version)
		}
		if err = errors.Join(err, page.Err()); err != nil {
			c.site.report(1, "the answer from %s is not a page of keys: %v", where, err)
		}
		if row = page.NextRow; row == 0 {
			break
		}
	}
	wrong := slices.DeleteFunc(slices.Clone(writes), func(w write) bool {
		return w.group != c.group || versions[w.key] == 1
	})
	if len(wrong) > 0 {
		c.site.report(1, "%s has %d keys in group %d, but %d acknowledged writes are wrong; %s was executed %d times",
			where, len(versions), c.group, len(wrong), wrong[0].key, versions[wrong[0].key])
	}
	return nil
}

// visit connects as a new client, writes a key and audits the group.
func (s *site) visit(l *ledger, group int, addrs []string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c, err := s.dial(ctx, l, wire.GroupID(group), addrs)
	if err != nil {
		return err
	}
	defer c.Close()
	where := fmt.Sprint("the cluster at ", addrs)
	var early sync.WaitGroup // Also audit before the write, because a node may refuse writes and still answer reads.
	early.Go(func() { _ = c.audit(ctx, where) })
	defer early.Wait()
	if err := c.put(ctx); err != nil {
		return err
	}
	return c.audit(ctx, where)
}

// visitAll writes and reads in every group. If a group does not respond, it reports a violation of the property with
// the given number (see the package comment).
func (s *site) visitAll(property int, when string, l *ledger, nodes []*node) {
	for g := range s.groups {
		if err := s.visit(l, g+1, addrs(nodes), patient); err != nil {
			s.fail(property, "%s, a new client of group %d fails: %v\n%s", when, g+1, err, s.describe())
		}
	}
	s.stopIfFailed()
}

// A writer is a client that stays connected and writes steadily. Like a real client, it keeps running after its cluster
// has been replaced by a new one.
type writer struct {
	session
	addrs []string
	acks  aligned.Uint64
	err   atomic.Value // the text of the latest error
	stop  func()
}

// load starts a writer for each group of the current cluster.
func (s *site) load() {
	for g := range wire.GroupID(s.groups) {
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		w := &writer{addrs: addrs(s.those(isMember)), stop: func() { cancel(); <-done }}
		w.ledger, w.group = s.ledger, g+1
		s.writers = append(s.writers, w)
		go func() {
			defer close(done)
			w.run(ctx, s)
		}()
	}
}

func (w *writer) run(ctx context.Context, s *site) {
	c, err := s.dial(ctx, w.ledger, w.group, w.addrs)
	for ; err != nil; c, err = s.dial(ctx, w.ledger, w.group, w.addrs) {
		if w.err.Store(err.Error()); ctx.Err() != nil || w.ledger.isClosed() {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	defer c.Close()
	if w.ledger.isClosed() {
		// The cluster was replaced during the dial, so the client may be connected to the new one. Its writes would
		// then go into the wrong ledger.
		return
	}
	for ; ctx.Err() == nil; time.Sleep(time.Duration(s.groups) * 40 * time.Millisecond) {
		if err := c.put(ctx); err != nil {
			w.err.Store(err.Error())
		} else {
			w.acks.Add(1)
		}
	}
}
