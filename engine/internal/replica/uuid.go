package replica

import (
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// proposeUUID is called on every tick. On the leader, it proposes a cluster UUID if the log has none yet. Once every
// member has stored the UUID, it proposes a second entry that confirms it.
func (l *Loop) proposeUUID() {
	if !l.leading() || l.proposingUUID || l.applier.UUIDConfirmed() {
		return
	}
	number, step := l.cluster.NextUUID()
	if number == 0 {
		return
	}
	done := api.CompletionFunc(func(*api.Result) { l.put(event{kind: eventUUIDProposed}) })
	d := wire.Directive{Kind: wire.DirectiveUUID, Value: number, Arg: uint8(step)}
	l.proposingUUID = l.ProposeDirective(d, 0, done) == wire.StatusOK
}
