package server

import (
	"strings"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// probesMax limits the "reach" operations in progress, because each one opens a connection.
const probesMax = 2 * wire.NodesMax

// reach handles adminapi.ReachOp. It calls answer exactly once.
func (s *Server) reach(m wire.Member, answer func(wire.Status, any)) {
	if !s.probes.enter(probesMax) {
		answer(wire.StatusBusy, map[string]string{"error": "too many links are being checked"})
		return
	}
	started := s.host.Go(func() {
		link := s.host.Reach(m)
		s.probes.leave()
		answer(wire.StatusOK, link)
	})
	if !started {
		answer(wire.StatusClosed, map[string]string{"error": api.ErrClosed.Error()})
	}
}

// allowedToNode reports whether the client has presented a node's certificate, and op only checks a link or adds that node.
func (p *Port) allowedToNode(op string) bool {
	if p.node == 0 {
		return false
	}
	if name, j := adminapi.ParseJoiner(op); name != "" {
		return name == adminapi.ReachOp || j.Node == p.node
	}
	ch, err := adminapi.ParseChange(strings.TrimPrefix(op, "members "))
	return err == nil && ch.Add.Node == p.node
}
