//go:build vm && linux

package vm

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
)

// diskSize is large enough that no node warns of its disk. Only sectors that are not zero take memory.
const diskSize = 8 << 30

// A powerSupply decides when the disks of one guest stop completing flushes.
type powerSupply struct {
	mu      sync.Mutex
	failing bool
	flushes int           // how many more complete, if failing
	failed  chan struct{} // closed when the first flush hangs
}

func newPowerSupply() *powerSupply { return &powerSupply{failed: make(chan struct{})} }

// failAfter lets that many more flushes complete, and no later one.
func (p *powerSupply) failAfter(flushes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failing = true
	p.flushes = flushes
}

// allowFlush reports whether a flush completes.
func (p *powerSupply) allowFlush() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.failing {
		return true
	}
	p.flushes--
	if p.flushes == -1 {
		close(p.failed)
	}
	return p.flushes >= 0
}

// A disk has a volatile write cache, which only a flush makes durable. It writes each sector atomically. QEMU reaches it
// through the Network Block Device (NBD) protocol.
type disk struct {
	sectorSize int
	power      *powerSupply
	durable    map[int64][]byte   // by offset; a missing sector holds zeros
	cache      map[int64][][]byte // by offset, each version since the last flush
	served     sync.WaitGroup     // the fields above belong to the server until it is done
}

func newDisk(sectorSize int) *disk {
	return &disk{sectorSize: sectorSize, durable: map[int64][]byte{}, cache: map[int64][][]byte{}}
}

func (d *disk) read(offset int64, data []byte) {
	for i := 0; i < len(data); i += d.sectorSize {
		at := offset + int64(i)
		sector := d.durable[at]
		if versions := d.cache[at]; len(versions) > 0 {
			sector = versions[len(versions)-1]
		}
		copy(data[i:], sector)
	}
}

func (d *disk) write(offset int64, data []byte) {
	for i := 0; i < len(data); i += d.sectorSize {
		var sector []byte
		if s := data[i : i+d.sectorSize]; bytes.Count(s, []byte{0}) < len(s) {
			sector = s
		}
		at := offset + int64(i)
		d.cache[at] = append(d.cache[at], sector)
	}
}

func (d *disk) persist(offset int64, sector []byte) {
	if sector == nil {
		delete(d.durable, offset)
	} else {
		d.durable[offset] = sector
	}
}

func (d *disk) flush() {
	for offset, versions := range d.cache {
		d.persist(offset, versions[len(versions)-1])
	}
	d.cache = map[int64][][]byte{}
}

// loseCache keeps a random share of the cached sectors, each in any of its versions, and returns how many it dropped.
// The guest must have ended.
func (d *disk) loseCache() (dropped int) {
	d.served.Wait()
	share := []float64{0, 0.5, 0.9}[rand.N(3)]
	for offset, versions := range d.cache {
		if rand.Float64() < share {
			d.persist(offset, versions[rand.N(len(versions))])
		} else {
			dropped++
		}
	}
	clear(d.cache)
	return dropped
}

// attach serves the disk to one guest, and returns the address.
func (d *disk) attach(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	d.served.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			d.serve(t, conn)
		}
	})
	return listener.Addr().String()
}

// The messages of NBD, with its "oldstyle" handshake. All fields are big-endian.
type (
	nbdHandshake struct {
		Magic, Style, Size uint64
		Flags              uint32
		_                  [124]byte
	}
	nbdRequest struct {
		Magic          uint32
		Flags, Command uint16
		Cookie         uint64
		Offset         int64
		Length         uint32
	}
	nbdReply struct {
		Magic, Error uint32
		Cookie       uint64
	}
)

const (
	nbdMagic      = 0x4e42444d41474943
	nbdOldstyle   = 0x420281861253
	nbdReplyMagic = 0x67446698

	nbdHasFlags  = 1 << 0
	nbdSendFlush = 1 << 2

	nbdRead  = 0
	nbdWrite = 1
	nbdFlush = 3
)

// serve answers requests until the connection ends. It ignores errors of writes, because the next read then fails too.
func (d *disk) serve(t *testing.T, conn net.Conn) {
	in := bufio.NewReader(conn)
	out := bufio.NewWriter(conn)
	binary.Write(out, binary.BigEndian,
		nbdHandshake{Magic: nbdMagic, Style: nbdOldstyle, Size: diskSize, Flags: nbdHasFlags | nbdSendFlush})
	for {
		out.Flush()
		var q nbdRequest
		if binary.Read(in, binary.BigEndian, &q) != nil {
			return
		}
		// QEMU itself reads the first 512 bytes, whatever the size of a sector.
		partialWrite := q.Command == nbdWrite && int(q.Length)%d.sectorSize != 0
		if partialWrite || q.Offset%int64(d.sectorSize) != 0 {
			t.Errorf("the request %+v is not aligned to sectors of %d bytes", q, d.sectorSize)
			return
		}
		data := make([]byte, q.Length)
		switch q.Command {
		case nbdRead:
			d.read(q.Offset, data)
		case nbdWrite:
			if _, err := io.ReadFull(in, data); err != nil {
				return
			}
			d.write(q.Offset, data)
		case nbdFlush:
			if !d.power.allowFlush() {
				continue
			}
			d.flush()
		default:
			return // the handshake offers no other command but a disconnect
		}
		binary.Write(out, binary.BigEndian, nbdReply{Magic: nbdReplyMagic, Cookie: q.Cookie})
		if q.Command == nbdRead {
			out.Write(data)
		}
	}
}
