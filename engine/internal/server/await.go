package server

import (
	"errors"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
)

// awaitsMax limits the "await" requests in progress on a node, because each has a goroutine.
const awaitsMax = 1 << 15

// await handles the admin operation "await QUERY", the long poll of a watch. See upkeep.AwaitNews. An answer of StatusOK
// also proves that the node has reached a quorum, and has applied everything that was chosen before the request.
// StatusBusy tells the client to try another node, and StatusTooLarge stands for upkeep.ErrTooManyWatches.
func (s *Server) await(g Group, query string, answer func(wire.Status, any)) {
	refuse := func(status wire.Status, err error) { answer(status, map[string]string{"error": err.Error()}) }
	if !s.awaits.enter(awaitsMax) {
		refuse(wire.StatusTooLarge, upkeep.ErrTooManyWatches)
		return
	}
	if !s.host.Go(func() {
		defer s.awaits.leave()
		ctx, cancel := s.host.Within(2 * upkeep.NewsWait)
		defer cancel()
		if err := upkeep.AwaitNews(ctx, g.Read, []byte(query)); errors.Is(err, upkeep.ErrTooManyWatches) {
			refuse(wire.StatusTooLarge, err)
		} else if err != nil {
			refuse(wire.StatusBusy, err)
		} else {
			answer(wire.StatusOK, struct{}{})
		}
	}) {
		s.awaits.leave()
		refuse(wire.StatusClosed, api.ErrClosed)
	}
}
