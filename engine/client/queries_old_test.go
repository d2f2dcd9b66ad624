package client

import (
	"errors"
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// TestQueriesOfAnOldNode checks that a list of queries is sent one at a time to a node that does not support Queries
// frames, and that answers are matched correctly across retries. The fake cluster acts as such a node, and cuts the
// connection on every third query.
func TestQueriesOfAnOldNode(t *testing.T) {
	testlong.Slow(t)
	fc := newFakeCluster(t, 1)
	asked := 0
	fc.setScript(func(_ *fakeNode, kind wire.Kind, _ wire.Block) action {
		if kind == wire.KindQuery {
			if asked++; asked%3 == 0 {
				return cutBefore
			}
		}
		return serve
	})
	c := dial(t, Config{Cluster: testCluster, Addrs: fc.addrs()})
	list := c.NewQueries(wire.QueryLinearizable)
	for i := range 7 {
		list.Add(fmt.Append(nil, i))
	}
	list.Add([]byte("bad"))
	done := make(chan struct{})
	err := c.Ask(list, QueriesDoneFunc(func(r *QueriesResult) {
		defer close(done)
		for i := range 7 {
			if one, ok := r.Next(); !ok || one.Err != nil || string(one.Reply) != fmt.Sprint("answer to ", i) {
				t.Errorf("query %d: %q, %v", i, one.Reply, one.Err)
			}
		}
		if one, _ := r.Next(); r.Err != nil || r.Count != 8 || !errors.Is(one.Err, ErrInvalid) {
			t.Errorf("%+v, the last: %v", r, one.Err)
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	<-done
}
