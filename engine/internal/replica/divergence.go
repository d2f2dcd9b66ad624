package replica

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/remedy"
)

// Step runs one iteration, with a tick if timer is set and a tick is due. If the core finds that the logs have diverged,
// Step fails the node and returns false. The output of that iteration is not dispatched, and the loop must shut down.
func (l *Loop) Step(timer bool) (ok bool) {
	defer func() {
		if ok {
			return
		}
		x := recover()
		d, diverged := x.(*paxos.DivergenceError)
		if !diverged && x != nil {
			panic(x)
		}
		if diverged {
			advice := ""
			if !strings.HasSuffix(d.Reason, l.core.Afresh()) {
				advice = "; " + l.remedy(remedy.Diverged).String()
			}
			l.diverged = true
			Discard(l.core.Output())
			l.host.Fail(fmt.Errorf("engine: group %d: %w: their logs differ: %s%s", l.c.Group, api.ErrDiverged, d.Reason, advice))
		}
	}()
	l.Iterate(timer && l.TickDue())
	return true
}
