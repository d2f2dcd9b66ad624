package conform_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos/single"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// process runs one node on a single goroutine, with a real write-ahead log and real connections.
type process struct {
	t     *testing.T
	id    wire.NodeID
	node  *singleNode
	log   *wal.Log
	tcp   *transport.TCP
	inbox chan *wire.Buffer
	stop  chan struct{}
	ended chan struct{}
	want  string      // value to propose, or "" for none
	got   chan string // receives the chosen value once
	rng   *rand.Rand
	pause int // ticks until the next Propose
	saved string
}

type tcpCluster struct {
	t     *testing.T
	addrs map[wire.NodeID]string
	dirs  map[wire.NodeID]string
}

const tcpClusterID = wire.ClusterID(0x51)

func (d *tcpCluster) start(id wire.NodeID, ln net.Listener, bootstrap bool, want string) *process {
	t := d.t
	if ln == nil { // On a restart, the port may take a moment to become free.
		var err error
		for end := time.Now().Add(10 * time.Second); ; {
			if ln, err = net.Listen("tcp", d.addrs[id]); err == nil {
				break
			}
			if time.Now().After(end) {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
	}
	members := []wire.NodeID{1, 2, 3}
	log, err := wal.Open(wal.Config{
		Dir: d.dirs[id], Cluster: tcpClusterID, Node: id, Members: members, Protocol: "single", Bootstrap: bootstrap,
		SegmentBytes: 1 << 16,
	})
	if err != nil {
		t.Fatal(err)
	}
	st, err := replayState(log.Replay)
	if err != nil {
		t.Fatal(err)
	}
	tcp, err := transport.Listen(transport.Config{
		Self: id, Cluster: tcpClusterID, Listener: ln, Peers: d.addrs, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	p := &process{
		t: t, id: id, log: log, tcp: tcp, want: want,
		node:  newSingleNode(single.Config{Cluster: tcpClusterID, Group: 1, Self: id, Acceptors: members}, st),
		inbox: make(chan *wire.Buffer, 1024), stop: make(chan struct{}), ended: make(chan struct{}),
		got: make(chan string, 1),
		rng: rand.New(rand.NewPCG(uint64(id), 1)),
	}
	err = tcp.Serve(func(_ wire.NodeID, f *wire.Buffer) {
		select {
		case p.inbox <- f:
		default:
			f.Release() // drop the message, as a network may
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	go p.run()
	return p
}

func (p *process) run() {
	defer close(p.ended)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case f := <-p.inbox:
			var m wire.Message
			if err := wire.DecodeMessage(f, &m); err != nil {
				p.t.Error(err)
			} else {
				p.do(p.node.Step(&m))
			}
			f.Release()
		case <-tick.C:
			p.tick()
		case <-p.stop:
			return
		}
	}
}

// tick resends unanswered requests, asks other learners for the value, and proposes after a random pause.
func (p *process) tick() {
	if _, ok := p.node.Learner.Chosen(); ok {
		return
	}
	p.do(p.node.Proposer.Repeat())
	p.do(p.node.Learner.Ask())
	if p.want == "" || p.node.Proposer.Phase() != single.Idle {
		return
	}
	if p.pause > 0 {
		p.pause--
		return
	}
	p.pause = p.rng.IntN(20)
	o, err := p.node.Proposer.Propose(single.Value([]byte(p.want)))
	if err != nil {
		p.t.Error(err)
	}
	p.do(o)
}

// do makes the records durable and then sends the messages. It handles the node's messages to itself immediately.
func (p *process) do(o single.Out) {
	if len(o.Records) > 0 {
		if _, err := p.log.Append(o.Records); err != nil {
			p.t.Error(err)
		}
		if _, err := p.log.Sync(); err != nil {
			p.t.Error(err)
		}
		for _, r := range o.Records {
			r.Frame.Release()
		}
	}
	for _, s := range o.Messages {
		if s.To != p.id {
			p.tcp.Send(s.To, s.Frame)
			continue
		}
		var m wire.Message
		if err := wire.DecodeMessage(s.Frame, &m); err != nil {
			p.t.Error(err)
		} else {
			p.do(p.node.Step(&m))
		}
		s.Frame.Release()
	}
	if v, ok := p.node.Learner.Chosen(); ok && p.saved == "" {
		p.saved = string(single.Text(v))
		p.got <- p.saved
	}
}

// end stops the process. As in a crash, only the data on its disk survives.
func (p *process) end() {
	close(p.stop)
	<-p.ended
	if err := p.tcp.Close(); err != nil {
		p.t.Error(err)
	}
	for len(p.inbox) > 0 {
		(<-p.inbox).Release()
	}
	p.node.Close()
	if err := p.log.Close(); err != nil {
		p.t.Error(err)
	}
}

// TestRealNetworkAndLog checks agreement over real connections and logs, with two dueling proposers and a node that
// starts late. All nodes must learn the same value, and must learn it again after they all restart.
func TestRealNetworkAndLog(t *testing.T) {
	before := wire.Outstanding()
	d := &tcpCluster{t: t, addrs: map[wire.NodeID]string{}, dirs: map[wire.NodeID]string{}}
	lns := map[wire.NodeID]net.Listener{}
	for id := wire.NodeID(1); id <= 3; id++ {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		lns[id], d.addrs[id], d.dirs[id] = ln, ln.Addr().String(), t.TempDir()
	}
	// Node 3 starts late, so nodes 1 and 2 must choose a value without it.
	ps := map[wire.NodeID]*process{
		1: d.start(1, lns[1], true, "ayes"),
		2: d.start(2, lns[2], true, "noes"),
	}
	decision := d.await(ps[1])
	if decision != "ayes" && decision != "noes" {
		t.Fatalf("the tcpCluster is %q, which was never proposed", decision)
	}
	ps[3] = d.start(3, lns[3], true, "")
	for _, id := range []wire.NodeID{2, 3} {
		if got := d.await(ps[id]); got != decision {
			t.Errorf("node %d learned %q, node 1 %q", id, got, decision)
		}
	}
	// Restart every node. The disks hold votes but not the learned value, and node 3 may never have voted.
	var wait sync.WaitGroup
	for _, p := range ps {
		wait.Go(p.end)
	}
	wait.Wait()
	for id := range ps {
		ps[id] = d.start(id, nil, false, fmt.Sprint("late ", id))
	}
	for id, p := range ps {
		if got := d.await(p); got != decision {
			t.Errorf("after a restart node %d learned %q; the tcpCluster was %q", id, got, decision)
		}
	}
	for _, p := range ps {
		p.end()
	}
	if n := wire.Outstanding(); n != before {
		t.Errorf("%d buffers were not released", n-before)
	}
}

func (d *tcpCluster) await(p *process) string {
	select {
	case s := <-p.got:
		return s
	case <-time.After(30 * time.Second):
		d.t.Fatalf("node %d has learned nothing in 30 s", p.id)
		return ""
	}
}
