package transport

import (
	"io"
	"net"
	"os"
	"syscall"
)

// socket performs small reads or writes on a TCP connection with direct system calls (see sysRead). It leaves waiting
// and deadlines to package net. Each socket serves one direction, and only one goroutine may use it at a time.
type socket struct {
	conn net.Conn
	sys  syscall.RawConn

	// These fields hold the argument and the results of the current call. The callbacks are stored because creating a
	// closure for each call would allocate.
	p           []byte
	n           int
	err         error
	read, write func(fd uintptr) bool

	oneWay bool // this side only reads, so TCP ACKs cannot piggyback on its data
	reads  uint
}

// delayEvery is the number of reads between calls to delayAcks.
const delayEvery = 16

// socketOf returns a socket for c, or nil if c is not a plain TCP connection or the platform is not supported.
func socketOf(c net.Conn) *socket {
	tcp, ok := c.(*net.TCPConn)
	if !ok || !canTryWrite {
		return nil
	}
	sys, err := tcp.SyscallConn()
	if err != nil {
		return nil // the connection is dead, and its next use will fail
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
		return true // returning false would make package net wait until the socket is writable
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

// Read implements io.Reader. p must not be empty.
func (s *socket) Read(p []byte) (int, error) {
	s.p = p
	n, err := s.outcome("read", s.sys.Read(s.read))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// tryWrite writes as much of p as the kernel accepts without blocking.
func (s *socket) tryWrite(p []byte) (int, error) {
	s.p = p
	return s.outcome("write", s.sys.Write(s.write))
}

// outcome returns the result of the current call, with errors in the form that package net would use.
func (s *socket) outcome(op string, err error) (int, error) {
	s.p = nil
	if e, ok := err.(*net.OpError); ok {
		e.Op = op
	}
	if err == nil && s.err != nil {
		err = &net.OpError{Op: op, Net: "tcp", Source: s.conn.LocalAddr(), Addr: s.conn.RemoteAddr(),
			Err: os.NewSyscallError(op, s.err)}
	}
	if err != nil {
		return 0, err
	}
	return s.n, nil
}
