package serve

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// The kernel must not take megabytes of a response that the client does not read.
func TestKernelHoldsLittleForStalledReader(t *testing.T) {
	t.Parallel()
	l := testcluster.Listen(t)
	written := make(chan int, 1)
	s := startHTTP(l, &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		p := make([]byte, 8<<20)
		http.NewResponseController(w).SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
		n, _ := w.Write(p)
		written <- n
	})}, httpLimits{Conns: connsLeast, Files: 1})
	defer s.Stop(0)
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.(*net.TCPConn).SetReadBuffer(64 << 10)
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	if n := <-written; n > 512<<10 {
		t.Errorf("the two sockets have taken %d bytes", n)
	}
	testcluster.Eventually(t, "the server closes the connection", func() bool { return s.Conns() == 0 })
	if _, err := io.Copy(io.Discard, c); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the kernel has kept the backlog: %v", err)
	}
}
