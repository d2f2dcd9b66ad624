package datadir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// donors downloads snapshots from the peers as a backup does, because the node is not running yet. It stays with one
// peer until that fails.
type donors struct {
	*Loader
	addrs []string // the peers that have not failed

	conn    *transport.ClientConn // to addrs[0], or nil
	replies replies
	request uint64
	welcome peerWelcome
}

// peerWelcome is a part of engine.Welcome.
type peerWelcome struct {
	Founding   string
	Node       wire.NodeID
	Leader     wire.NodeID
	Members    map[wire.NodeID]string
	Short      string
	Forwards   bool
	Recovering bool
}

const (
	donorHello = 5 * time.Second  // how long a peer may take to identify itself
	donorStall = 30 * time.Second // how long it may take to answer while its snapshot makes no progress
)

// fetch stores a snapshot of group g that covers slot s in the data directory.
func (d *donors) fetch(g wire.GroupID, s wire.Slot) error {
	var errs []error
	for ; len(d.addrs) > 0; d.addrs = d.addrs[1:] {
		d.Log.Info("rebuilding the state from a peer", "group", uint32(g), "addr", d.addrs[0])
		err := d.download(g, s)
		if err == nil || errors.Is(err, syscall.ENOSPC) { // another peer would not help
			return err
		}
		errs = append(errs, fmt.Errorf("%s: %w", d.addrs[0], err))
		d.close()
	}
	return cmp.Or(errors.Join(errs...), errors.New("no other node is known"))
}

func (d *donors) download(g wire.GroupID, s wire.Slot) error {
	if err := d.connect(); err != nil {
		return err
	}
	var b api.Backup
	text, err := d.ask(wire.KindAdmin, g, fmt.Sprintf("backup %d", s), donorStall)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &b); err != nil || b.Slot < s {
		return fmt.Errorf("it offers %.200q instead of slot %d", text, s)
	}
	r := snapshot.NewReceiver(snapshot.ReceiverConfig{FS: d.SnapshotFS, Dir: d.SnapDir(), Cluster: d.Cluster, Group: g})
	defer r.Abandon()
	for offset := uint64(0); ; offset += uint64(len(text)) {
		if text, err = d.ask(wire.KindAdmin, g, "backup next", donorStall); err != nil {
			return err
		} else if len(text) == 0 {
			return io.ErrUnexpectedEOF
		}
		if ack, err := r.Chunk(b.Slot, b.Size, offset, text); err != nil {
			return err
		} else if ack.Installed != nil {
			return ack.Installed.Close()
		}
	}
}

// connect dials the current peer, and checks that it has this node's cluster UUID. A cluster that only has the same ID
// would supply a state that never existed in this one.
func (d *donors) connect() error {
	if d.conn != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), donorHello)
	defer cancel()
	config := transport.ClientConfig{Cluster: d.Cluster, TLS: d.TLS, AsNode: true}
	d.replies = make(replies, 64)
	var err error
	if d.conn, err = transport.DialClient(ctx, d.addrs[0], config,
		func(*transport.ClientConn) transport.ClientHandler { return d.replies }); err != nil {
		return err
	}
	text, err := d.ask(wire.KindHello, 1, "", donorHello)
	if err != nil {
		return err
	}
	d.welcome, err = d.parseWelcome(text)
	return err
}

// parseWelcome decodes a peer's answer to Hello. It returns an error unless the peer has this node's cluster UUID.
func (l *Loader) parseWelcome(text []byte) (w peerWelcome, err error) {
	own, err := identity.ReadSaved(l.DirFS(), filepath.Join(l.Dir, IdentityFile))
	if err != nil {
		return w, err
	}
	if err := json.Unmarshal(text, &w); err != nil || w.Founding != fmt.Sprintf("%016x", own.UUID) {
		return w, fmt.Errorf("its cluster UUID is %q, and this node's is %016x", w.Founding, own.UUID)
	}
	return w, nil
}

// ask sends a request, and waits for the answer until the peer's snapshot has made no progress for limit.
func (d *donors) ask(kind wire.Kind, g wire.GroupID, op string, limit time.Duration) ([]byte, error) {
	send := func(kind wire.Kind, op string) uint64 {
		f := wire.Get(256)
		d.request++
		wire.AppendControl(f, d.Cluster, g, 0, &wire.Control{Kind: kind, Request: d.request, Text: []byte(op)})
		d.conn.Send(f) // if that fails, the connection is closing
		return d.request
	}
	var status struct {
		Progress uint64 `json:"snapshot_progress"`
	}
	for id, moved := send(kind, op), time.Now(); time.Since(moved) < limit; {
		select {
		case m, open := <-d.replies:
			switch seen := status.Progress; {
			case !open:
				return nil, errors.New("it closed the connection")
			case m.Request == id && m.Status != wire.StatusOK:
				return nil, fmt.Errorf("it answers %.300s", m.Text)
			case m.Request == id:
				return m.Text, nil
			case m.Request == 0, json.Unmarshal(m.Text, &status) == nil && status.Progress > seen:
				moved = time.Now()
			}
		case <-time.After(donorHello):
			send(wire.KindAdmin, "status")
		}
	}
	return nil, fmt.Errorf("no answer within %v", limit)
}

func (d *donors) close() {
	if d.conn != nil {
		_ = d.conn.Close() // Close never fails
		d.conn = nil
	}
}

// replies implements transport.ClientHandler. It drops the replies that nothing waits for.
type replies chan wire.Control

func (r replies) Closed(error) { close(r) }

// Arriving implements transport.SlowFrameHandler. It reports the progress as an empty reply.
func (r replies) Arriving(wire.Header) {
	if len(r) == 0 {
		r <- wire.Control{}
	}
}

func (r replies) Frame(f *wire.Buffer) {
	defer f.Release()
	var m wire.Control
	if wire.DecodeControl(f.Bytes(), &m) == nil && len(r) < cap(r) {
		m.Text = append([]byte(nil), m.Text...)
		r <- m
	}
}
