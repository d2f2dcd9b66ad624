package transport

import (
	"errors"

	"github.com/paxbench/paxbench/wire"
)

// Transport carries frames between the nodes of a cluster. It may drop, delay, duplicate and reorder them, and it never
// blocks its caller. The protocol above it retransmits as needed. A Transport is safe for concurrent use.
//
// A Transport that never delivers a frame twice should have a method Duplicates() bool that returns false. The engine
// can then trust a leader's refusal of a forwarded command, and has to report an unknown outcome less often.
//
// The engine cuts large frames into pieces, and paces them by the receipts of its peers. A Transport can turn
// that off with a method CarriesPieces(to wire.NodeID) bool. It should keep frames in order where it can,
// because a frame whose pieces are reordered is lost.
type Transport interface {
	// Send sends one frame to a node. It always consumes one reference to f and never blocks. It returns false if it
	// dropped the frame, and Stats counts the reason. A result of true does not guarantee delivery.
	Send(to wire.NodeID, f *wire.Buffer) bool

	// Serve sets the handler for incoming frames, starts delivering them, and returns immediately. It may be called
	// only once.
	//
	// h owns one reference to f and must not block. It is called concurrently for different senders, but sequentially
	// for each sender, and may call Send. The frame's CRC, cluster and sender have been checked. No call starts after Close has returned.
	Serve(h func(from wire.NodeID, f *wire.Buffer)) error

	// Close stops the transport and releases all queued frames. A second Close returns nil.
	Close() error

	// Stats returns the current values of the counters.
	Stats() Stats
}

// Errors of this package. Network errors are passed through.
var (
	// ErrClosed means that the transport or connection was closed on this side.
	ErrClosed = errors.New("transport: closed")
	// errServing means that Serve was called twice.
	errServing = errors.New("transport: already serving")
	// errOverflow means that the connection was closed because the other side was not reading.
	errOverflow = errors.New("transport: reader too slow, send queue overflowed")
)

// Drop is the reason why a frame was not sent.
type Drop uint8

const (
	DropUnknown      Drop = iota // the destination is not a peer
	DropDown                     // the peer is unreachable, so frames are not queued for it
	DropFull                     // the queue to the peer or client is full
	DropDisconnected             // the connection failed while the frame was queued or being written
	DropClosed                   // this side was closed
	DropFault                    // a Loopback injected a fault
	drops
)

var dropNames = [drops]string{"unknown_peer", "peer_down", "queue_full", "disconnected", "closed", "fault"}

func (d Drop) String() string { return dropNames[d] }

// Reject is the reason why a connection was refused or closed.
type Reject uint8

const (
	RejectGarbage   Reject = iota // the first bytes are not a valid peer or client preamble
	RejectSilent                  // the handshake timed out, or was abandoned
	RejectEvicted                 // evicted as the oldest of too many unidentified connections
	RejectTotal                   // there are too many clients in total
	RejectAddress                 // there are too many clients from one IP address
	RejectNoServer                // the node does not serve clients
	RejectCluster                 // the cluster ID differs
	RejectNode                    // the peer is unknown, or meant to reach a different node
	RejectVersion                 // the protocol version is not supported
	RejectReplaced                // the same peer opened a newer connection
	RejectHeader                  // a frame header is invalid, or its kind is not allowed on this connection
	RejectLength                  // a frame exceeds the size limit
	RejectCRC                     // a frame has a bad checksum
	RejectFrom                    // a frame's sender differs from the connection's
	RejectSlow                    // a frame was not completed in time
	RejectCut                     // the connection ended in the middle of a frame
	RejectOverflow                // the other side is not reading
	RejectAccept                  // accept failed, usually for lack of descriptors or memory
	RejectFounding                // the peer has a different cluster UUID
	RejectTwin                    // the peer's address is answered by a different process, or by none
	RejectForgotten               // the peer may have lost votes without knowing it
	RejectFiles                   // no file descriptor is available for a client
	RejectPlain                   // the node requires TLS
	RejectNoCert                  // the other side presented no certificate
	RejectExpired                 // the certificate has expired or is not valid yet
	RejectAuthority               // the certificate is from another authority
	RejectIdentity                // the certificate has the wrong identity, or none
	// RejectSettings means that the peer differs in a setting that all nodes must share, such as the mode.
	RejectSettings
	RejectUnconfirmed // no process answers at the address of the node that the peer claims to be
	rejects
)

var rejectNames = [rejects]string{
	"garbage", "silent", "evicted", "total_cap", "address_cap", "no_server", "wrong_cluster", "wrong_node",
	"wrong_version", "replaced",
	"bad_header", "bad_length", "bad_crc", "spoofed_from", "slow_frame", "cut_frame", "slow_reader", "accept_failed",
	"wrong_founding", "twin", "forgotten_votes", "no_files",
	"needs_tls", "no_certificate", "certificate_expired", "wrong_authority", "wrong_certificate",
	"wrong_settings", "unconfirmed_address",
}

func (r Reject) String() string { return rejectNames[r] }

// hint returns an explanation and a remedy for the operator whose connection was rejected.
func (r Reject) hint() string {
	switch r {
	case RejectTotal:
		return "it has reached its limit of clients: raise it (--max-clients, Config.ClientsMax), or use fewer connections"
	case RejectAddress:
		return "it has reached its limit of clients from one IP address: " +
			"raise it (--max-clients-per-addr, Config.ClientsPerAddrMax), or use fewer connections from this host"
	case RejectFiles:
		return "it may open no more files for clients: " +
			"raise its limit of open files (ulimit -n, or LimitNOFILE= in systemd), or use fewer connections"
	case RejectVersion:
		return "one of the two runs a build that is too old for the other, or for the cluster's level or state machine " +
			"version: upgrade the older one; if it is older than v0.9.0, stop all nodes and upgrade them together"
	case RejectCluster:
		return "it belongs to another cluster: check the address, and the cluster ids"
	case RejectNode:
		return "it is not the expected node, or it does not know this node: check the member addresses on both"
	case RejectFounding:
		return "its cluster UUID differs, because the cluster was recovered as a new cluster or two clusters share an id: " +
			"check this node's data directory and the peer's address"
	case RejectTwin:
		return "it finds another process, or none, at this node's address: " +
			"stop the other process or, if this node has moved, run paxbench members move"
	case RejectForgotten:
		return "either it still waits for other members, or this node has taken part before, and its data directory is " +
			"empty or an older copy: its log says which"
	case RejectSettings:
		return "one of its settings differs from this node's: its log names the setting and both values"
	case RejectUnconfirmed:
		return "it cannot reach this node at its known address: " +
			"if this node has moved, run paxbench members move"
	case RejectPlain:
		return "it accepts encrypted connections only: provide a certificate (--tls)"
	case RejectNoCert:
		return "it requires a certificate: provide one (--tls)"
	case RejectExpired:
		return "the certificate is not valid at this time: renew it, and check the clocks"
	case RejectAuthority:
		return "the certificate was signed by another authority than the cluster's"
	case RejectIdentity:
		return "the certificate has the wrong identity or is revoked: a node needs its own certificate, and a client needs one with a role"
	}
	return ""
}

// Stats holds a transport's counters. They start at zero when the transport is created.
type Stats struct {
	FramesSent     uint64 // frames written to peer connections
	BytesSent      uint64 // size of those frames, plus 8 bytes of header per batch
	FramesReceived uint64 // frames from peers that were passed to the handler
	BytesReceived  uint64

	ClientFramesSent     uint64 // buffers written to clients, each with one or more frames
	ClientBytesSent      uint64
	ClientFramesReceived uint64
	ClientBytesReceived  uint64

	Connects    uint64 // connections established to peers
	Disconnects uint64 // connections to peers that have ended
	DialErrors  uint64
	PeersIn     int // current connections from peers
	Clients     int // current connections from clients
	Undecided   int // current connections that have not identified themselves yet

	Dropped  [drops]uint64   // dropped frames, indexed by Drop
	Rejected [rejects]uint64 // rejected connections, indexed by Reject
}

// RejectedTotal returns the number of connections rejected for any reason.
func (s *Stats) RejectedTotal() (n uint64) {
	for _, v := range s.Rejected {
		n += v
	}
	return n
}

// Each calls fn with the name and value of every counter. It skips drop and rejection counters that are zero.
func (s *Stats) Each(fn func(name string, v uint64)) {
	fn("frames_sent", s.FramesSent)
	fn("bytes_sent", s.BytesSent)
	fn("frames_received", s.FramesReceived)
	fn("bytes_received", s.BytesReceived)
	fn("client_frames_sent", s.ClientFramesSent)
	fn("client_bytes_sent", s.ClientBytesSent)
	fn("client_frames_received", s.ClientFramesReceived)
	fn("client_bytes_received", s.ClientBytesReceived)
	fn("connects", s.Connects)
	fn("disconnects", s.Disconnects)
	fn("dial_errors", s.DialErrors)
	fn("peers_in", uint64(s.PeersIn))
	fn("clients", uint64(s.Clients))
	fn("undecided", uint64(s.Undecided))
	for i, v := range s.Dropped {
		if v != 0 {
			fn("dropped_"+Drop(i).String(), v)
		}
	}
	for i, v := range s.Rejected {
		if v != 0 {
			fn("rejected_"+Reject(i).String(), v)
		}
	}
}
