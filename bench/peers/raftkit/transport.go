// Package raftkit is plumbing for the benchmark: it holds the code that the adapters for different versions of etcd's
// raft share. That includes a replica's goroutines, a generic message transport, and the tracking of operations in
// flight. A program can link only one version of a module, so each version's program instantiates this package with its
// own Version.
package raftkit

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/internal/await"
)

// transport keeps one outgoing connection to each peer. Each message is framed by a 32-bit length. The writer marshals
// all queued messages and writes them together, like etcd's buffered stream writer, which flushes when idle.
type transport[M any] struct {
	encode   func([]byte, M) []byte
	decode   func([]byte) (M, error)
	listener net.Listener
	deliver  func(M)
	links    map[uint64]*link[M]
	open     context.Context // ends when the transport is closed
	stop     context.CancelFunc
	wait     sync.WaitGroup
}

type link[M any] struct {
	addr  string
	queue *batching.Mailbox[M]
}

const (
	// mailboxItems is not a real limit, because PutUrgent ignores it. The load limits the number of operations instead.
	mailboxItems = 1 << 16

	writeBytes = 256 << 10 // the buffer is flushed once it exceeds this size
	readBytes  = 256 << 10
	frameMax   = 64 << 20
	redial     = 20 * time.Millisecond
)

// listen starts the transport for node id. addrs[i] is the address of node i+1. deliver is called from each
// connection's goroutine and must not block for long.
func listen[M any](id int, addrs []string, encode func([]byte, M) []byte, decode func([]byte) (M, error),
	deliver func(M)) (*transport[M], error) {
	l, err := net.Listen("tcp", addrs[id-1])
	if err != nil {
		return nil, err
	}
	t := &transport[M]{encode: encode, decode: decode, listener: l, deliver: deliver, links: map[uint64]*link[M]{}}
	t.open, t.stop = context.WithCancel(context.Background())
	for i, addr := range addrs {
		if i+1 != id {
			k := &link[M]{addr: addr, queue: batching.NewMailbox[M](mailboxItems, math.MaxInt)}
			t.links[uint64(i+1)] = k
			t.wait.Go(func() { t.write(k) })
		}
	}
	t.wait.Go(t.accept)
	return t, nil
}

// send queues a message for a peer. It never blocks.
func (t *transport[M]) send(to uint64, m M) {
	if k := t.links[to]; k != nil {
		k.queue.PutUrgent(m)
	}
}

// close stops the transport. Queued messages may be lost.
func (t *transport[M]) close() {
	t.stop()
	t.listener.Close()
	t.wait.Wait()
}

// write sends a link's queued messages and reconnects as needed. Messages in flight on a broken connection are lost,
// and raft resends them.
func (t *transport[M]) write(k *link[M]) {
	var msgs []M
	var none M
	buf := make([]byte, 0, 2*writeBytes)
	var conn net.Conn
	defer func() {
		if conn != nil {
			conn.Close()
		}
	}()
	for awake(k.queue.Wait(), t.open.Done()) {
		msgs = k.queue.Swap(msgs)
		if conn == nil {
			var err error
			if conn, err = net.DialTimeout("tcp", k.addr, time.Second); err != nil {
				clear(msgs)
				_ = await.Sleep(t.open, redial)
				continue
			}
		}
		buf = buf[:0]
		var err error
		for i := range msgs {
			buf = t.append(buf, msgs[i])
			msgs[i] = none
			if len(buf) > writeBytes || i == len(msgs)-1 {
				_, failed := conn.Write(buf)
				err = cmp.Or(err, failed)
				buf = buf[:0]
			}
		}
		if err != nil {
			conn.Close()
			conn = nil
		}
	}
}

// append appends a length-prefixed message to buf.
func (t *transport[M]) append(buf []byte, m M) []byte {
	at := len(buf)
	buf = t.encode(append(buf, 0, 0, 0, 0), m)
	binary.LittleEndian.PutUint32(buf[at:], uint32(len(buf)-at-4))
	return buf
}

func (t *transport[M]) accept() {
	for {
		c, err := t.listener.Accept()
		if err != nil {
			return // the listener was closed
		}
		t.wait.Go(func() { t.read(c) })
	}
}

func (t *transport[M]) read(c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(t.open, func() { c.Close() })()
	in := bufio.NewReaderSize(c, readBytes)
	var buf []byte
	for {
		var head [4]byte
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return
		}
		n := int(binary.LittleEndian.Uint32(head[:]))
		if n > frameMax {
			panic(fmt.Sprintf("BUG: raftkit: a message of %d bytes", n))
		}
		if cap(buf) < n {
			buf = make([]byte, n+n/2)
		}
		if _, err := io.ReadFull(in, buf[:n]); err != nil {
			return
		}
		m, err := t.decode(buf[:n])
		if err != nil {
			panic(fmt.Sprintf("BUG: raftkit: %v", err))
		}
		t.deliver(m)
	}
}
