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
	return remedy.Running(l.c.Node, m, changed, n-min(q.Prepare, q.Accept)+1)
}

// remedy returns the remedy for this replica. Only the loop may call it.
func (l *Loop) remedy(cause remedy.Cause) remedy.Remedy {
	configs := l.core.Memberships()
	s := l.situation(&configs[len(configs)-1], l.core.Changed())
	return remedy.For(remedy.Case{Cause: cause, Verdict: l.Verdict(), NeedsPeers: l.cluster.NeedsPeers(), Situation: s})
}

// SetVerdict publishes the verdict on the replica's votes. After Start, only the loop may call it.
func (l *Loop) SetVerdict(v remedy.Verdict) { l.shared.verdict.Store(uint32(v)) }

// Verdict returns the verdict on the replica's votes. It is safe for concurrent use.
func (l *Loop) Verdict() remedy.Verdict { return remedy.Verdict(l.shared.verdict.Load()) }

// raiseVerdict is called when the core has begun to recover lost votes. A directory that had looked intact without a single
// promise was empty. Group 1 shows that, because it has had to choose the cluster UUID.
func (l *Loop) raiseVerdict() {
	wasEmpty := l.Verdict() == remedy.Intact && l.core.Config().Group == 1 && l.core.Status().Promised == 0
	evidence := remedy.SawReport | remedy.SawLoss.If(wasEmpty)
	l.SetVerdict(max(l.Verdict(), evidence.Verdict()))
}
