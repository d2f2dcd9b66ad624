package foreign

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/aligned"
)

// elected is a system in which only the leader accepts writes, and node 1 never stops claiming to lead.
type elected struct {
	system.System
	leader, statuses, open aligned.Int64
}

func (s *elected) Status(_ context.Context, _ system.Cluster, node int) (system.Status, error) {
	s.statuses.Add(1)
	return system.Status{Leader: node == 1 || int64(node) == s.leader.Load()}, nil
}

func (s *elected) Dial(_ context.Context, _ system.Cluster, first int) (system.Client, error) {
	s.open.Add(1)
	return electedClient{s: s, node: int64(first)}, nil
}

type electedClient struct {
	system.Client
	s    *elected
	node int64
}

func (c electedClient) Put(context.Context, string, []byte) error {
	if c.node != c.s.leader.Load() {
		return errors.New("not the leader")
	}
	return nil
}

func (c electedClient) Close() error {
	c.s.open.Add(-1)
	return nil
}

// TestRouting checks that all clients start at the leader and follow it, even past a former leader that still claims to
// lead, that the status calls do not grow with the clients, and that no replaced client stays open.
func TestRouting(t *testing.T) {
	s := &elected{}
	s.leader.Store(1)
	begun := time.Now()
	g, err := openGenerator(t.Context(), s, generatorSpec{GiveUp: time.Minute, Cluster: system.Cluster{
		Nodes: make([][]string, 3), Options: map[string]string{"routing": "leader"}}}, load.Config{Clients: 1024})
	if err != nil || len(g.clients) != 1024 {
		t.Fatal(err)
	}
	for _, leader := range []int64{1, 2, 0} {
		s.leader.Store(leader)
		for i, c := range g.clients {
			for c.Put(t.Context(), "k", nil) != nil {
				if leader == 1 || time.Since(begun) > time.Minute {
					t.Fatalf("client %d does not use node %d", i, leader)
				}
				time.Sleep(time.Millisecond)
			}
		}
	}
	if err := g.Close(); err != nil || s.open.Load() != 0 {
		t.Errorf("%d clients stay open: %v", s.open.Load(), err)
	}
	if n, most := s.statuses.Load(), 3*int64(1+time.Since(begun)/pollPause); n > most {
		t.Errorf("%d status calls, want at most %d", n, most)
	}
}
