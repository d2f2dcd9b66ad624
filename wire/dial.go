package wire

// This file describes what a transport has observed when it connected to a peer.

// DialState is the outcome of the latest attempt to connect to a peer.
type DialState int32

const (
	DialUnknown   DialState = iota // an attempt is in progress, or the transport does not tell
	DialConnected                  // the handshake has succeeded
	DialFailed                     // the attempt has failed, but the peer may be running
	DialRefused                    // no process listens at any of the peer's addresses
)

// Down reports whether frames are known not to reach the peer.
func (s DialState) Down() bool { return s == DialFailed || s == DialRefused }
