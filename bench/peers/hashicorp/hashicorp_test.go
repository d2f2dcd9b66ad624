package hashicorp

import (
	"io"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const roundTrip = 100 * time.Millisecond

// distant is a transport whose AppendEntries take a round trip. Once it is cut, it sends no more of them, but the
// replies to earlier ones still arrive.
type distant struct {
	*raft.InmemTransport
	heartbeats chan struct{} // receives a value when a follower has answered a heartbeat, if a test is waiting
	mu         sync.Mutex
	cut        bool
}

func (d *distant) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (d *distant) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	time.Sleep(roundTrip / 2)
	d.mu.Lock()
	cut := d.cut
	d.mu.Unlock()
	if cut {
		return io.ErrClosedPipe
	}
	err := d.InmemTransport.AppendEntries(id, to, req, resp)
	if req.PrevLogEntry == 0 && len(req.Entries) == 0 {
		select {
		case d.heartbeats <- struct{}{}:
		default:
		}
	}
	time.Sleep(roundTrip / 2)
	return err
}

// startDistant starts three nodes with the library's default timeouts, and returns the leader.
func startDistant(t *testing.T) (*raft.Raft, *distant) {
	var members raft.Configuration
	var links []*distant
	for i := range 3 {
		addr, link := raft.NewInmemTransport(raft.ServerAddress(strconv.Itoa(i)))
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(addr), Address: addr})
		for _, other := range links {
			link.Connect(other.LocalAddr(), other.InmemTransport)
			other.Connect(addr, link)
		}
		links = append(links, &distant{InmemTransport: link, heartbeats: make(chan struct{})})
	}
	var nodes []*raft.Raft
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the calls in flight, after the nodes have stopped
	for i, link := range links {
		conf, store, snaps := raft.DefaultConfig(), raft.NewInmemStore(), raft.NewDiscardSnapshotStore()
		conf.LocalID, conf.LogOutput = members.Servers[i].ID, io.Discard
		if err := raft.BootstrapCluster(conf, store, store, snaps, link, members); err != nil {
			t.Fatal(err)
		}
		node, err := raft.NewRaft(conf, &machine{}, store, store, snaps, link)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { node.Shutdown().Error() })
		nodes = append(nodes, node)
	}
	time.Sleep(time.Minute)
	for i, node := range nodes {
		if node.State() == raft.Leader {
			return node, links[i]
		}
	}
	t.Fatal("no leader after a minute")
	return nil, nil
}

// TestVerifyLeaderCountsEarlierHeartbeats is the evidence for the label "weaker reads" in the tables. It runs the
// library in simulated time. If it fails with a new version of the library, remove the label.
func TestVerifyLeaderCountsEarlierHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, link := startDistant(t)
		early := 0
		for range 100 {
			start := time.Now()
			if err := leader.VerifyLeader().Error(); err != nil {
				t.Fatal(err)
			}
			if time.Since(start) < roundTrip {
				early++
			}
		}
		t.Logf("%d of 100 calls returned in less than a round trip", early)
		if early == 0 {
			t.Error("every call took a round trip")
		}

		<-link.heartbeats
		link.mu.Lock()
		link.cut = true
		link.mu.Unlock()
		if err := leader.VerifyLeader().Error(); err != nil {
			t.Errorf("with only earlier replies on their way: %v", err)
		}
		time.Sleep(roundTrip)
		if leader.VerifyLeader().Error() == nil {
			t.Error("the leader still reaches a follower, so the previous call proves nothing")
		}
	})
}
