package client_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A node must not run the queries of remote callers that have gone, however they left, but must answer the others.
func TestAbandonedQueriesAreDropped(t *testing.T) {
	for _, how := range []string{"cancel", "timeout", "close"} {
		t.Run(how, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { testAbandonedQueries(t, how) }) })
	}
}

func testAbandonedQueries(t *testing.T, how string) {
	var slow atomic.Int32
	config := client.Config{Cluster: clusterID, Timeout: time.Minute}
	listener := config.Pipe()
	n, err := engine.Open(engine.Config{
		Node: 1, Cluster: clusterID, Members: map[wire.NodeID]string{1: config.Addrs[0]}, Listener: listener,
		Dir: t.TempDir(), Bootstrap: true, Logger: slog.New(slog.DiscardHandler),
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			return engine.Simple{Read: func(req []byte) ([]byte, error) {
				if string(req) == "slow" {
					slow.Add(1)
					time.Sleep(2 * time.Second)
				}
				return req, nil
			}}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if time.Sleep(time.Second); how == "timeout" {
		config.Timeout = time.Second
	}
	cl, err := client.Dial(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if how == "timeout" { // the list begins in time, and outlasts its caller
		list := cl.NewQueries(wire.QueryLinearizable)
		for range 10 {
			list.Add([]byte("slow"))
		}
		_ = cl.Ask(list, client.QueriesDoneFunc(func(*client.QueriesResult) {}))
	}
	for range 30 { // the first are sent alone, and the others wait in one block
		synctest.Wait()
		go cl.Query(ctx, []byte("slow"), wire.QueryLinearizable)
	}
	synctest.Wait()
	switch how {
	case "cancel":
		time.AfterFunc(time.Second, cancel)
		if answer, err := cl.Query(t.Context(), []byte("a"), wire.QueryLinearizable); string(answer) != "a" {
			t.Errorf("the caller that waits gets %q: %v", answer, err)
		}
	case "close":
		cl.Close()
	}
	if time.Sleep(time.Minute); slow.Load() != 1 {
		t.Errorf("%d slow queries have run, but only one had begun when the callers left", slow.Load())
	}
}

// The same holds for a Node. Its Welcome shows that the node has read all earlier frames.
func TestNodeWithdrawsItsQuery(t *testing.T) {
	began, release := make(chan string, 3), make(chan struct{})
	c := newClusterWith(t, 1, false, func(cfg *engine.Config) {
		cfg.NewStateMachine = func(wire.GroupID) engine.StateMachine {
			return engine.Simple{Read: func(req []byte) ([]byte, error) {
				began <- string(req)
				<-release
				return nil, nil
			}}
		}
	})
	n, err := client.DialNode(t.Context(), c.Members[1], clusterID, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	go n.Query(t.Context(), []byte("first"), wire.QueryStale)
	<-began
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, _, _ = n.Query(ctx, []byte("gone"), wire.QueryStale)
	_, err = n.Welcome(t.Context())
	close(release)
	_, _, last := n.Query(t.Context(), []byte("last"), wire.QueryStale)
	if err != nil || last != nil || <-began != "last" {
		t.Errorf("the abandoned query has run, or a call has failed: %v, %v", err, last)
	}
}
