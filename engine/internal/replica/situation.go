package replica

import (
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// Situation returns the node's role in this group, according to the published members. It is safe for concurrent use.
func (l *Loop) Situation() remedy.Situation {
	m := l.Members()
	return l.situation(m.Newest(), m.Changed)
}

func (l *Loop) situation(m *wire.Membership, changed bool) remedy.Situation {
	n := len(m.Members)
	q := l.c.Quorums.Of(n)
	return remedy.Running(l.c.Node, m, changed, l.cluster.Level(), n-min(q.Prepare, q.Accept)+1)
}

// remedy returns the remedy for this replica. Only the loop may call it.
func (l *Loop) remedy(cause remedy.Cause) remedy.Remedy {
	configs := l.core.Memberships()
	s := l.situation(&configs[len(configs)-1], l.core.Changed())
	c := remedy.Status{Suspect: true, LogLost: l.LogLost()}.Case(s)
	c.Cause = cause
	return remedy.For(c)
}

// SetLogLost records before Start whether the node has set its log aside.
func (l *Loop) SetLogLost(lost bool) { l.shared.logLost.Store(lost) }

// LogLost reports whether the replica has yet to recover from the loss of its whole log. It is safe for concurrent use.
func (l *Loop) LogLost() bool { return l.shared.logLost.Load() }
