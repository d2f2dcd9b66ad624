package server

import (
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

const (
	bootstrapsMax = 8 // limits the requests in progress, because each one has a goroutine

	// bootstrapTimeout is how long a request stands. It covers several handshakes with TLS between regions.
	bootstrapTimeout = 10 * time.Second
)

// bootstrap handles adminapi.BootstrapOp. It calls answer exactly once.
func (s *Server) bootstrap(answer func(wire.Status, any)) {
	if !s.bootstraps.enter(bootstrapsMax) {
		answer(wire.StatusBusy, map[string]string{"error": "too many requests to create the cluster are in progress"})
		return
	}
	started := s.host.Go(func() {
		ctx, cancel := s.host.Within(bootstrapTimeout)
		defer cancel()
		err := s.host.Bootstrap(ctx)
		s.bootstraps.leave()
		if err != nil {
			answer(wire.StatusBusy, map[string]string{"error": err.Error()})
			return
		}
		answer(wire.StatusOK, struct{}{})
	})
	if !started {
		answer(wire.StatusClosed, map[string]string{"error": api.ErrClosed.Error()})
	}
}
