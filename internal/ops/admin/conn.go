package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Session is the part of a *client.Node that a Conn offers.
type Session interface {
	AdminOf(ctx context.Context, g wire.GroupID, op string) ([]byte, error)
	QueryOf(ctx context.Context, g wire.GroupID, req []byte, mode wire.QueryMode) ([]byte, wire.Slot, error)
	Close() error
}

// Conn is the answer from one address, and the connection on which it arrived. Requests on this connection reach the
// process whose identity was checked.
type Conn struct {
	Addr   string
	Target bool  // the address is one of the targets
	Err    error // why the answer is missing or incomplete

	client.Welcome // Node is 0 if no node has answered
	Session        // nil if Err is set

	// Only a survey sets these fields.
	Status  engine.Status
	Each    *engine.GroupsStatus // see Replica.Groups
	configs []engine.Membership  // lists no members if the node has just joined and has not learned them yet
}

func (c *Conn) String() string { return fmt.Sprintf("node %d (%s)", c.Node, c.Addr) }

// Foreign reports whether the node has a cluster UUID other than uuid. A node without one may be new, so it is
// no evidence of another cluster.
func (c *Conn) Foreign(uuid string) bool { return c.Founding != "" && uuid != "" && c.Founding != uuid }

// Ask runs an admin operation for group g, and decodes the answer.
func (c *Conn) Ask(ctx context.Context, g wire.GroupID, op string, into any) error {
	text, err := c.AdminOf(ctx, g, op)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// Conns holds the answers from several addresses, which may belong to several clusters with the same ID.
type Conns []*Conn

// Where returns the answers that match.
func (all Conns) Where(match func(*Conn) bool) Conns {
	return slices.DeleteFunc(slices.Clone(all), func(c *Conn) bool { return !match(c) })
}

// First returns the first answer that matches, or nil if there is none.
func (all Conns) First(match func(*Conn) bool) *Conn {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i]
	}
	return nil
}

// At returns the answer from addr, or nil if it was not asked.
func (all Conns) At(addr string) *Conn {
	return all.First(func(c *Conn) bool { return c.Addr == addr })
}

// Close closes the connections.
func (all Conns) Close() {
	for _, c := range all {
		if c.Session != nil {
			c.Close()
		}
	}
}

// Identify connects to addr, and asks the node who it is and who leads group g.
func (v *Surveyor) Identify(ctx context.Context, addr string, g wire.GroupID) *Conn {
	return v.connect(ctx, addr, g, nil)
}

// connect is like Identify, but also calls more, unless it is nil.
func (v *Surveyor) connect(ctx context.Context, addr string, g wire.GroupID,
	more func(*Conn, context.Context) error) *Conn {
	c := &Conn{Addr: addr, Target: slices.Contains(v.Addrs, addr)}
	n, err := v.Dial(ctx, addr, g) // Dial has its own DNS and connect timeouts
	if c.Err = err; err != nil {
		return c
	}
	ctx, cancel := await.WithIdleTimeout(ctx, askLimit)
	defer cancel()
	c.Session = n
	if c.Welcome, c.Err = n.Welcome(ctx); c.Err == nil && more != nil {
		c.Err = more(c, ctx)
	}
	if c.Err != nil {
		n.Close()
		c.Session = nil
	}
	return c
}

// connectAll calls connect for all addresses concurrently, so that any number of dead nodes costs only one timeout.
func (v *Surveyor) connectAll(ctx context.Context, addrs []string, more func(*Conn, context.Context) error) Conns {
	all := make(Conns, len(addrs))
	var wait sync.WaitGroup
	for i, addr := range addrs {
		wait.Go(func() { all[i] = v.connect(ctx, addr, 1, more) })
	}
	wait.Wait()
	return all
}

// ReadPoint is a slot of a group's log. Every write that was acknowledged before it was taken is at or before that slot.
type ReadPoint struct {
	Slot wire.Slot
	By   *Conn // the node that confirmed the slot with a quorum
}

// isAnswer reports whether a query's error comes from the state machine or from differing replicas, after a quorum has confirmed
// the slot.
func isAnswer(err error) bool {
	return errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrDiverged)
}

// ErrNoQuorum means that no ReadPoint could be taken.
var ErrNoQuorum = errors.New("no node can confirm the latest acknowledged write with a quorum")

// ReadPoint sends a linearizable query to all nodes, and returns the slot at which the first answer was read. Asking a
// node for its applied slot would not be safe, because even a leader may not yet have applied everything that the
// previous leader acknowledged.
func (all Conns) ReadPoint(ctx context.Context, g wire.GroupID, query []byte) (ReadPoint, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mode := wire.QueryLinearizable
	if plant.Is(plant.BackupUnconfirmed) {
		mode = wire.QueryStale
	}
	// Only the slot matters, so the state machine may reject the query with ErrInvalid. A node that lacks group g
	// returns the same error without asking a quorum, so it is left out.
	all = all.Where(func(c *Conn) bool { return c.Err == nil && int(g) <= max(c.Groups, 1) })
	answers := make(chan ReadPoint, len(all))
	for _, c := range all {
		go func() {
			if _, slot, err := c.QueryOf(ctx, g, query, mode); err == nil || isAnswer(err) {
				answers <- ReadPoint{slot, c}
			} else {
				answers <- ReadPoint{}
			}
		}()
	}
	for range all {
		if p := <-answers; p.By != nil {
			return p, nil
		}
	}
	return ReadPoint{}, ErrNoQuorum
}

// ReadPoints takes a ReadPoint of every group from those nodes at addrs that belong to the cluster. The connections
// are closed when it returns.
func (v *Surveyor) ReadPoints(ctx context.Context, addrs []string, query []byte) ([]ReadPoint, error) {
	conns := v.connectAll(ctx, addrs, nil)
	defer conns.Close()
	own, points := conns.of(v.clusterOf(conns)), make([]ReadPoint, max(v.Groups, 1))
	return points, EachOf(ctx, len(points), maxConcurrentQueries, func(ctx context.Context, at int) (err error) {
		ctx, cancel := await.WithIdleTimeout(ctx, askLimit)
		defer cancel()
		points[at], err = own.ReadPoint(ctx, wire.GroupID(at+1), query)
		return err
	})
}
