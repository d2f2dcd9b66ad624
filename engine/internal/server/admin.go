package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// control answers Hello and Admin frames. It takes over the reference to f.
func (p *Port) control(g Group, group wire.GroupID, f *wire.Buffer) {
	var m wire.Control
	if err := wire.DecodeControl(f.Bytes(), &m); err != nil {
		p.cut(f)
		return
	}
	defer f.Release()
	id := m.Request
	raw := func(kind wire.Kind, s wire.Status, text []byte) {
		if p.removed(group) {
			s = wire.StatusForbidden
			text = p.removalText()
		}
		b := wire.Get(wire.HeaderSize + 16 + len(text))
		wire.AppendControl(b, p.s.c.Cluster, group, p.s.c.Node,
			&wire.Control{Kind: kind, Request: id, Status: s, Text: text})
		p.conn.Send(b)
	}
	answer := func(kind wire.Kind, s wire.Status, v any) {
		text, err := json.Marshal(v)
		if err != nil {
			panic("BUG: engine: " + err.Error())
		}
		raw(kind, s, text)
	}
	if m.Kind == wire.KindHello {
		if string(m.Text) != wire.HelloForward {
			delete(p.forwarded, group)
		} else if g != nil {
			if p.forwarded == nil {
				p.forwarded = make(map[wire.GroupID]bool)
			}
			p.forwarded[group] = true
		}
		raw(wire.KindWelcome, wire.StatusOK, p.s.host.Welcome(group))
		return
	}
	if p.removed(group) {
		raw(wire.KindAdminReply, wire.StatusForbidden, p.removalText())
		return
	}
	if g == nil {
		answer(wire.KindAdminReply, wire.StatusInvalid,
			map[string]string{"error": fmt.Sprintf("there is no group %d: node %d has groups 1 to %d", group,
				p.s.c.Node, p.s.c.Groups)})
		return
	}
	if need := roleFor(string(m.Text)); p.conn.Role() < need && !p.allowedToNode(string(m.Text)) {
		answer(wire.KindAdminReply, wire.StatusForbidden,
			map[string]string{"error": fmt.Sprintf("%.40q needs a client certificate with role %v, this one has %v",
				m.Text, need, p.conn.Role())})
		return
	}
	p.admin(g, string(m.Text), func(s wire.Status, v any) { answer(wire.KindAdminReply, s, v) },
		func(chunk []byte) { raw(wire.KindAdminReply, wire.StatusOK, chunk) })
}

// admin runs an administrative operation. It responds exactly once, through either answer (JSON) or raw.
func (p *Port) admin(g Group, op string, answer func(wire.Status, any), raw func([]byte)) {
	reset := strings.HasSuffix(op, "reset=1")
	switch op {
	case "status":
		g.Status(func(s any) { answer(wire.StatusOK, s) })
	case adminapi.Op:
		p.s.health(answer)
	case adminapi.BootstrapOp:
		p.s.bootstrap(answer)
	case "groups":
		answer(wire.StatusOK, p.s.host.GroupsStatus())
	case "metrics", "metrics?reset=1":
		answer(wire.StatusOK, g.Metrics(false, reset))
	case "metrics?groups=all", "metrics?groups=all&reset=1":
		answer(wire.StatusOK, g.Metrics(true, reset))
	default:
		if arg, ok := strings.CutPrefix(op, "deliver?"); ok {
			p.deliver(g, arg, answer)
		} else if arg, ok := strings.CutPrefix(op, "await "); ok {
			p.s.await(g, arg, answer)
		} else if arg, ok := strings.CutPrefix(op, "transfer "); ok {
			p.transfer(g, arg, answer)
		} else if arg, ok := strings.CutPrefix(op, "backup "); ok {
			p.backup(g, arg, false, answer, raw)
		} else if arg, ok := strings.CutPrefix(op, adminapi.DigestOp); ok {
			p.backup(g, arg, true, answer, raw)
		} else if name, j := adminapi.ParseJoiner(op); name == adminapi.ReachOp {
			p.s.reach(wire.Member{Node: j.Node, Addr: j.Addr}, answer)
		} else if name == adminapi.JoiningOp {
			p.s.host.NoteJoiner(j, !p.peer)
			answer(wire.StatusOK, struct{}{})
		} else if f := strings.Fields(op); len(f) > 0 && f[0] == "members" {
			p.members(g, f[1:], answer)
		} else {
			answer(wire.StatusInvalid, map[string]string{"error": fmt.Sprintf("unknown operation %.40q", op)})
		}
	}
}

// roleFor returns the role that a client's certificate needs for an administrative operation.
func roleFor(op string) certs.Role {
	if name, _ := adminapi.ParseJoiner(op); name != "" || op == adminapi.BootstrapOp {
		return certs.Admin
	}
	switch f := strings.Fields(op); {
	case len(f) > 1 && (f[0] == "members" || f[0] == "transfer"):
		return certs.Admin
	case strings.HasPrefix(op, "metrics?") && strings.HasSuffix(op, "reset=1"):
		return certs.Write
	}
	return certs.Read
}

// healthReportsMax limits the health reports in progress, because each one opens a connection to every peer.
const healthReportsMax = 4

// health handles the "health" admin operation. It calls answer exactly once.
func (s *Server) health(answer func(wire.Status, any)) {
	if !s.healthReports.enter(healthReportsMax) {
		answer(wire.StatusBusy, map[string]string{"error": "too many health reports are in progress"})
		return
	}
	if !s.host.Go(func() {
		r := s.host.Health()
		s.healthReports.leave()
		answer(wire.StatusOK, r)
	}) {
		answer(wire.StatusClosed, map[string]string{"error": api.ErrClosed.Error()})
	}
}

// transferTimeout limits the duration of the "transfer N" admin operation.
const transferTimeout = 5 * time.Second

// transfer handles the "transfer N" admin operation. It calls answer exactly once.
func (p *Port) transfer(g Group, arg string, answer func(wire.Status, any)) {
	refuse := func(s wire.Status, err error) { answer(s, map[string]string{"error": err.Error()}) }
	to, err := strconv.ParseUint(arg, 10, 32)
	if err != nil || to == 0 {
		refuse(wire.StatusInvalid, fmt.Errorf("transfer %.20q: need a node id of 1 or more", arg))
		return
	}
	if !p.s.host.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
		defer cancel()
		switch err := g.Transfer(ctx, wire.NodeID(to)); {
		case err == nil:
			answer(wire.StatusOK, map[string]uint64{"leader": to})
		case errors.Is(err, api.ErrNotLeader):
			refuse(wire.StatusNotLeader, err)
		case errors.Is(err, api.ErrTransfer):
			refuse(wire.StatusInvalid, err)
		default:
			refuse(wire.StatusBusy, err)
		}
	}) {
		refuse(wire.StatusClosed, api.ErrClosed)
	}
}
