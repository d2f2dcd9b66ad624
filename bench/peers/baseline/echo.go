// Package baseline shows the machine's limits beside the engines. In Echo, a server returns each request unchanged, with no
// protocol, replication or disk, and both sides use one goroutine per connection. Pipe replicates without consensus.
package baseline

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/paxbench/paxbench/bench/peers/peer"
)

// Echo returns the echo. Replica 1 serves the load, and the others are idle.
func Echo() peer.Engine {
	return peer.Engine{
		Name: "echo", Module: "github.com/paxbench/paxbench", Bare: true, NoFsync: true, DialOnly: true,
		Settings: "a TCP echo with one goroutine per connection on each side; no protocol, replication or disk",
		Open:     open, Dial: dial,
	}
}

// stateless has the methods of peer.Replica that the echo does not need.
type stateless struct{}

func (stateless) Propose(o *peer.Op)         { o.Complete(peer.Now(), errors.ErrUnsupported) }
func (stateless) State() (peer.State, error) { return peer.State{}, nil }

type server struct {
	stateless
	net.Listener
	leads bool
}

func (s *server) Leads() bool { return s.leads }

func open(c peer.Config) (peer.Replica, error) {
	l, err := net.Listen("tcp", c.Addrs[c.ID-1])
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go serve(conn)
		}
	}()
	return &server{Listener: l, leads: c.ID == 1}, nil
}

func serve(conn net.Conn) {
	defer conn.Close()
	for buf := make([]byte, 2<<10); ; {
		n, err := conn.Read(buf)
		if err != nil {
			return
		}
		if _, err := conn.Write(buf[:n]); err != nil {
			return
		}
	}
}

type clients struct {
	stateless
	conns []net.Conn
}

func dial(addrs []string, n int) (peer.Proposer, error) {
	c := &clients{}
	for range n {
		conn, err := net.Dial("tcp", addrs[0])
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.conns = append(c.conns, conn)
	}
	return c, nil
}

func (c *clients) Close() (err error) {
	for _, conn := range c.conns {
		err = errors.Join(err, conn.Close())
	}
	return err
}

// Load implements peer.Loader. Each connection has one request in flight.
func (c *clients) Load(l peer.Load) (r peer.Result, failed error) {
	var (
		all     sync.WaitGroup
		mu      sync.Mutex
		latency = hdrhistogram.New(1, int64(time.Hour), 3)
	)
	end := peer.Now() + int64(l.Length)
	for _, conn := range c.conns {
		all.Go(func() {
			took, err := exchange(conn, make([]byte, l.Size), end)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed = err
			}
			r.Commands += uint64(len(took))
			for _, t := range took[:max(len(took)-1, 0)] { // the last reply arrived after the end
				_ = latency.RecordValue(max(1, t)) // cannot fail below an hour
			}
		})
	}
	all.Wait()
	r.PerSecond, r.Latency = float64(latency.TotalCount())/l.Length.Seconds(), peer.TimesOf(latency)
	return r, failed
}

// exchange sends buf and reads it back until the time end, and returns the duration of each round trip.
func exchange(conn net.Conn, buf []byte, end int64) (took []int64, err error) {
	for now := peer.Now(); now < end; {
		sent := now
		if _, err := conn.Write(buf); err != nil {
			return took, err
		}
		if _, err := io.ReadFull(conn, buf); err != nil {
			return took, err
		}
		now = peer.Now()
		took = append(took, now-sent)
	}
	return took, nil
}
