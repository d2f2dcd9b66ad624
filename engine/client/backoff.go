package client

import (
	"errors"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
)

// This file decides how long the search waits for an address, and when it dials the address again. A handshake that is
// abandoned and repeated costs the node twice, so a slow node gets more time instead of more connections.

// failure records what has gone wrong at an address since a node last answered there.
type failure struct {
	silences int // dials and connections on which no node answered in time
	denials  int // permanent rejections of this client
	pause    time.Duration
	until    int64 // no dial starts before this time
}

// The delay before redialing a node that is at capacity doubles from dialBackoffMin to dialBackoffMax. Without it,
// rejected clients would flood the node with connections that it cannot accept.
const (
	dialBackoffMin = 100 * time.Millisecond
	dialBackoffMax = 2 * time.Second
)

// deniedMax is the number of consecutive rejections after which Dial gives up on an address. One is not enough, because
// a load balancer may pass the next connection to another node.
const deniedMax = 6

// answeredAfter records how long a dial or a Hello has taken. The cap limits the effect of a node that was paused.
func (s *search) answeredAfter(took time.Duration) {
	s.latency = max(min(took, time.Second), s.latency/2)
}

// answerTimeout returns how long a working node may take to answer.
func (s *search) answerTimeout() time.Duration { return max(s.c.DialTimeout, 4*s.latency) }

// grown doubles timeout for each time that addr has been silent, up to three times.
func (s *search) grown(addr string, timeout time.Duration) time.Duration {
	return timeout << min(s.failures[addr].silences, 3)
}

// dial starts a connection to addr, unless the search is backing off from it.
func (s *search) dial(addr string) {
	if s.now < s.failures[addr].until {
		return
	}
	p := &contact{addr: addr, turn: s.book.nextTurn(addr), dialing: true, since: s.now}
	s.contacts = append(s.contacts, p)
	a := effect{kind: effectDial, contact: p, connect: s.c.DialTimeout, handshake: s.c.DialTimeout}
	if s.c.adaptiveDial {
		if a.connect = s.grown(addr, s.answerTimeout()); s.state == stateFollowing {
			a.connect = max(a.connect, directTimeout)
		}
		// Only a load balancer can offer anything better than the node that has accepted the connection.
		if a.handshake = a.connect; !s.book.mayBalance(addr) {
			a.handshake = max(a.connect, s.grown(addr, directTimeout))
		}
	}
	s.effects = append(s.effects, a)
}

// closeIfSilent closes a connection on which the node has not answered in time.
func (s *search) closeIfSilent(p *contact) {
	if !p.dialing && s.now-p.since >= int64(s.grown(p.addr, s.answerTimeout())) {
		f := s.failures[p.addr]
		f.silences++
		s.failures[p.addr] = f
		s.close(p)
	}
}

// noteFailure records why p has ended. When all configured addresses have rejected the client permanently (wrong
// cluster, version or certificate), it makes Dial fail. After Dial has returned, the client keeps retrying.
func (s *search) noteFailure(p *contact, err error) {
	f := s.failures[p.addr]
	switch timeout, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err); {
	case atCapacity(err):
		f.pause = min(max(2*f.pause, dialBackoffMin), dialBackoffMax)
		f.until = s.now + int64(s.jitter(f.pause))
	case denial(err) != nil:
		f.denials++
	case !p.dialing:
		return
	case ok && timeout.Timeout():
		f.silences++
		fallthrough
	default: // the longer the dial took, the more clients may have failed with it
		f.until = s.now + int64(s.jitter(min(time.Duration(s.now-p.since), dialBackoffMax)/4))
	}
	s.failures[p.addr] = f
	if !slices.ContainsFunc(s.c.Addrs, func(a string) bool { return s.failures[a].denials < deniedMax }) {
		s.do(effectRefused, nil)
	}
}

// atCapacity reports whether err means that a node rejected the connection because it cannot serve more clients.
func atCapacity(err error) bool {
	var d *transport.DeniedError
	return errors.As(err, &d) && (d.Reason == transport.RejectTotal || d.Reason == transport.RejectAddress ||
		d.Reason == transport.RejectFiles)
}
