package identity

import "github.com/paxbench/paxbench/engine/transport"

// This build assumes what follows of every peer, but v0.9.0 still asks. Without these flags, it would not wait for an
// invitation, would record a recovering peer too early, and would refuse this node in a cluster with read replicas.
const (
	flagInvites        transport.Flags = 1 << 20
	flagContinuesCount transport.Flags = 1 << 28
	flagReadReplicas   transport.Flags = 1 << 8

	capabilities = flagInvites | flagContinuesCount | flagReadReplicas
)

// withCapabilities adds the keys that v0.9.0 still reads. Without them, it would open sessions without a salt, send no Speed
// frames, and keep its older rules of recovery over a transport without a handshake.
func (a *Agreement) withCapabilities(text transport.Details) transport.Details {
	upgraded := yes(a.Stored.Level > 0) // an old cluster that this node refuses must learn nothing from it
	return text.With("native", upgraded).With(settledKey, upgraded).With("speed", yes(true))
}
