package transport

import (
	"io"
	"net"
	"os"
	"syscall"
)

// socket is one direction of a TCP connection, for small reads and writes. It makes the system calls itself (see sysRead), and leaves
// waiting and deadlines to package net. One goroutine uses it at a time.
type socket struct {
	conn net.Conn
	sys  syscall.RawConn

	// The call under way. The functions are kept because a closure allocates at each use.
	p           []byte
	n           int
	err         error
	read, write func(fd uintptr) bool

	oneWay bool // nothing is sent back, which could carry the acknowledgements
	reads  uint
}

// delayEvery is how many reads share one call of delayAcks.
const delayEvery = 16

// socketOf returns nil if c is not a plain TCP connection, or the system is not supported.
func socketOf(c net.Conn) *socket {
	tcp, ok := c.(*net.TCPConn)
	if !ok || !canTryWrite {
		return nil
	}
	sys, err := tcp.SyscallConn()
	if err != nil {
		return nil // the connection is dead, as its next use will find
	}
	s := &socket{conn: c, sys: sys}
	s.read = func(fd uintptr) bool {
		if s.reads++; s.oneWay && s.reads%delayEvery == 0 {
			delayAcks(fd)
		}
		return s.call(sysRead, fd)
	}
	s.write = func(fd uintptr) bool {
		s.call(sysWrite, fd)
		return true // otherwise package net waits until the socket has room
	}
	return s
}

// call makes a system call, and reports whether the socket was ready for it.
func (s *socket) call(do func(fd uintptr, p []byte) (int, error), fd uintptr) bool {
	for {
		n, err := do(fd, s.p)
		switch err {
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			s.n, s.err = 0, nil
			return false
		}
		s.n, s.err = max(n, 0), err
		return true
	}
}

// Read implements io.Reader. p is not empty.
func (s *socket) Read(p []byte) (int, error) {
	s.p = p
	n, err := s.outcome("read", s.sys.Read(s.read))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// tryWrite writes as much of p as the kernel takes at once.
func (s *socket) tryWrite(p []byte) (int, error) {
	s.p = p
	return s.outcome("write", s.sys.Write(s.write))
}

// outcome ends a call. Its errors are those that the connection itself would return.
func (s *socket) outcome(op string, err error) (int, error) {
	s.p = nil
	if e, ok := err.(*net.OpError); ok {
		e.Op = op
	}
	if err == nil && s.err != nil {
		err = &net.OpError{Op: op, Net: "tcp", Source: s.conn.LocalAddr(), Addr: s.conn.RemoteAddr(), Err: os.NewSyscallError(op, s.err)}
	}
	if err != nil {
		return 0, err
	}
	return s.n, nil
}
