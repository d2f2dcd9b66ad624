package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// waitingClients returns the number of clients that wait for a searcher.
func waitingClients(all []*Client) (n int) {
	for _, c := range all {
		c.mu.Lock()
		if c.queued {
			n++
		}
		c.mu.Unlock()
	}
	return n
}

// TestFewClientsSearch kills the leader of many clients. If each of them searched, it would connect to every node, and
// a process with thousands of clients would run out of file descriptors.
func TestFewClientsSearch(t *testing.T) { synctest.Test(t, testFewClientsSearch) }

func testFewClientsSearch(t *testing.T) {
	const clients = 100
	f := newFakeCluster(t, 3)
	all := make([]*Client, clients)
	for i := range all {
		all[i] = dial(t, testConfig(f))
	}
	synctest.Wait() // the nodes may not have counted the polls of Dial yet
	before := [3]int{0, f.nodes[1].dialCount(), f.nodes[2].dialCount()}
	f.lead(0)
	f.nodes[0].stop()
	eventually(t, "all clients but the searchers wait", func() bool { return waitingClients(all) == clients-searchersMax })
	f.lead(2)
	for i, c := range all {
		mustDo(t, c, name(i))
	}
	if got := f.nodes[1].dialCount() - before[1]; got != clients {
		t.Errorf("%d connections to the new leader, want %d", got, clients)
	}
	if got := f.nodes[2].dialCount() - before[2]; got > searchersMax {
		t.Errorf("%d connections to the follower, want at most %d", got, searchersMax)
	}
}

// TestWaitingClientsKnowTheCause checks that a client that never got a turn still reports why there is no leader.
func TestWaitingClientsKnowTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		f.lead(0)
		f.short = map[wire.NodeID]string{1: shortOfSpace}
		cfg := testConfig(f)
		var wait sync.WaitGroup
		for i := range searchersMax + 1 {
			if i == searchersMax {
				synctest.Wait()
				cfg.Timeout /= 2
			}
			cfg := cfg
			wait.Go(func() {
				if _, err := Dial(context.Background(), cfg); !errors.Is(err, ErrDiskFull) {
					t.Errorf("client %d: %v", i, err)
				}
			})
		}
		wait.Wait()
		if n := len(clientSets.by); n != 0 {
			t.Errorf("%d destinations remain after the last client has closed", n)
		}
	})
}

// TestMessagesInOverload gives many clients a leader that takes a second for each write. A client that mistook the
// delay for a failure would search for the leader again and again, and add to the overload. A write must cost its own
// request, and on average less than one Hello.
func TestMessagesInOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, writes = 100, 5
		f := newFakeCluster(t, 1)
		cfg := Config{Cluster: testCluster, Addrs: f.addrs(), dialer: f.dialer}
		all := make([]*Client, clients)
		for i := range all {
			all[i] = dial(t, cfg)
		}
		requests := 0
		f.setScript(func(*fakeNode, wire.Kind, wire.Block) action { requests++; return hold })
		f.mu.Lock()
		f.hellos = 0
		f.mu.Unlock()
		x := newCollector()
		for round := range writes {
			for i, c := range all {
				x.propose(t, c, name(round*clients+i))
			}
			time.Sleep(time.Second)
			f.release(false)
			x.wg.Wait()
		}
		f.setScript(nil)
		if ok, _, _ := x.check(t, f); ok != clients*writes || requests != ok {
			t.Errorf("%d of %d writes succeeded, with %d requests", ok, clients*writes, requests)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.hellos >= clients*writes {
			t.Errorf("%d Hello requests for %d writes", f.hellos, clients*writes)
		}
	})
}

// TestOneUnansweredHello checks that a search does not pile up requests at a node that is not answering.
func TestOneUnansweredHello(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		cfg := testConfig(f)
		c := dial(t, cfg)
		synctest.Wait()
		received := func() uint64 { return f.nodes[0].tcp.Stats().ClientFramesReceived }
		before := received()
		f.nodes[0].freeze(true)
		if err := c.Go(nil, DoneFunc(func(*Result) {})); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if got := received() - before; got != 2 {
			t.Errorf("the node received %d frames, want the command and one Hello", got)
		}
	})
}
