package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
)

// This file creates a cluster. The nodes decide whether that is safe; the checks here only explain a refusal sooner.

// initPause is the pause between two surveys of nodes that are starting.
const initPause = 200 * time.Millisecond

// Initialized is the outcome of Init.
type Initialized struct {
	UUID    string
	Created bool // the cluster did not exist when Init began, and Init has asked for it
}

// errFinal marks an obstacle that waiting does not remove.
type errFinal struct{ error }

func (e errFinal) Unwrap() error { return e.error }

// Init creates the cluster of the nodes at n.Addrs, unless it exists. It waits for the initial members until ctx ends, and
// then for the new cluster to be ready.
func (n Nodes) Init(ctx context.Context) (Initialized, error) {
	if n.TLS != nil {
		if who, err := certs.Own(n.TLS); err == nil && who.Role != certs.Admin {
			return Initialized{}, fmt.Errorf("nothing was changed: init needs a client certificate with role %v, and --tls "+
				"names one %v", certs.Admin, who)
		}
	}
	c := creation{nodes: n}
	var obstacle error
	for {
		err := c.step(ctx)
		if err == nil {
			return c.result, nil
		}
		if obstacle == nil || !expired(ctx) { // otherwise err only reports the deadline
			obstacle = err
		}
		if errors.As(err, new(errFinal)) || await.Sleep(ctx, initPause) != nil {
			return c.result, c.explain(obstacle)
		}
	}
}

// expired also checks the clock, because a connection may time out just before ctx does.
func expired(ctx context.Context) bool {
	deadline, limited := ctx.Deadline()
	return ctx.Err() != nil || limited && !time.Now().Before(deadline)
}

// creation is the progress of one call of Init.
type creation struct {
	nodes  Nodes
	asked  bool // a node may have received the request
	result Initialized
}

// explain says what has happened to the cluster.
func (c *creation) explain(obstacle error) error {
	switch {
	case c.result.Created:
		return fmt.Errorf("the cluster was created, but %w; see 'paxbench status'", obstacle)
	case c.asked:
		return fmt.Errorf("the cluster may have been created, and it is safe to repeat the command: %w", obstacle)
	}
	return fmt.Errorf("nothing was changed: %w", obstacle)
}

// step surveys the nodes, and asks one to create the cluster if all are empty. It returns nil if nothing is left to do.
func (c *creation) step(ctx context.Context) error {
	v := &Surveyor{Nodes: c.nodes}
	s, err := v.Survey(ctx)
	if unreachable, ok := errors.AsType[*UnreachableError](err); ok && unreachable.foreign() {
		return errFinal{err}
	}
	if err != nil {
		return err
	}
	defer s.Conns.Close()
	if err := v.Bind(s.Conns); err != nil {
		return errFinal{err}
	}
	if s.UUID == "" {
		return c.request(ctx, s)
	}
	c.result = Initialized{UUID: s.UUID, Created: c.asked}
	if !c.asked {
		return nil
	}
	return eachReport(ctx, s, func(m *Replica, r *adminapi.Report) error {
		if r.NotReady != "" {
			return fmt.Errorf("%s is not ready: %s", m.Name(), r.NotReady)
		}
		return nil
	})
}

// request asks for the cluster, once every initial member has answered that it knows of none.
func (c *creation) request(ctx context.Context, s *Survey) error {
	if s.Conns.First((*Conn).KnowsMembers) == nil {
		return errors.New("the nodes that answer wait to join a cluster, and none is an initial member: start the initial " +
			"members with --peers, and without --join or --join-via")
	}
	err := eachReport(ctx, s, func(m *Replica, r *adminapi.Report) error {
		switch {
		case r.Dialer != nil:
			return errFinal{fmt.Errorf("node %d of the cluster with UUID %s has dialed %s, so that cluster still has data: "+
				"check that the data directories are in place. To give that cluster up, stop its nodes and restart these",
				r.Dialer.Node, r.Dialer.UUID, m.Name())}
		case m.Status.Suspect != "":
			return errFinal{fmt.Errorf("%s has been part of a cluster: %s", m.Name(), m.Status.Suspect)}
		}
		return nil
	})
	if err != nil {
		return err
	}
	waiting := s.Conns.First(func(n *Conn) bool { return n.Err == nil && n.AwaitsInit })
	if waiting == nil {
		return cmp.Or(waits(ctx, s), errors.New("the nodes are creating the cluster, but have not finished"))
	}
	c.asked = true
	if err := waiting.Ask(ctx, 1, adminapi.BootstrapOp, new(json.RawMessage)); err != nil {
		return fmt.Errorf("%v: %w; 'paxbench status' checks the nodes' links and settings", waiting, err)
	}
	return errors.New("the nodes have not confirmed it")
}

// waits returns the first reason that a member gives for not taking part, or nil.
func waits(ctx context.Context, s *Survey) error {
	return eachReport(ctx, s, func(m *Replica, r *adminapi.Report) error {
		if r.Waits != "" {
			return fmt.Errorf("%s: %s", m.Name(), r.Waits)
		}
		return nil
	})
}

// eachReport calls check with each member's health report, and returns the first error. Every member must answer.
func eachReport(ctx context.Context, s *Survey, check func(*Replica, *adminapi.Report) error) error {
	return cmp.Or(await.Each(s.Members, func(_ int, m Replica) error {
		var r adminapi.Report
		err := m.Err
		if err == nil {
			ctx, cancel := await.WithIdleTimeout(ctx, 2*askLimit) // the node itself waits for its peers
			defer cancel()
			err = s.Conns.At(m.Addr).Ask(ctx, 1, adminapi.Op, &r)
		}
		if err != nil {
			return fmt.Errorf("%s does not answer, and may have data: %s; a new cluster needs all its initial members",
				m.Name(), Why(err))
		}
		return check(&m, &r)
	})...)
}

// AwaitInit reports whether some nodes have answered, and all of them wait for their cluster to be created.
func (all Conns) AwaitInit() bool {
	answered := all.Where(func(c *Conn) bool { return c.Err == nil })
	return len(answered) > 0 && answered.First(func(c *Conn) bool { return !c.AwaitsInit }) == nil
}
