// Package dial describes what a transport has observed when it connected to a peer. The package is pure, so the core may
// use it.
package dial

// State is the outcome of the latest attempt to connect to a peer.
type State int32

const (
	Unknown   State = iota // an attempt is in progress, or the transport does not tell
	Connected              // the handshake has succeeded
	Failed                 // the attempt has failed, but the peer may be running
	Refused                // no process listens at any of the peer's addresses
)

// Down reports whether frames are known not to reach the peer.
func (s State) Down() bool { return s == Failed || s == Refused }
