package serve

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// The kernel's own growth depends on timing, so the test sets the buffers. Linux doubles these sizes.
const (
	smallBuffer = 16 << 10
	largeBuffer = 64 << 10
	grownBy     = 2 * (largeBuffer - smallBuffer)
)

// A connection with a grown receive buffer lets the kernel hold its next body. The server must keep only as many of those
// as fit its limit, count each once, and leave the other connections open.
func TestBufferGrowthIsLimited(t *testing.T) {
	withCertificate := httptest.NewTLSServer(nil)
	withCertificate.Close()
	for scheme, config := range map[string]*tls.Config{"http": nil, "https": withCertificate.TLS} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			l := listenWithSmallBuffers(t)
			s := startHTTP(l, &http.Server{Handler: http.HandlerFunc(growOnRequest), TLSConfig: config},
				httpLimits{Conns: 10, Files: 1, BufferGrowth: 2 * grownBy})
			defer s.Stop(0)
			newClient := func() *http.Client {
				return &http.Client{Transport: withCertificate.Client().Transport.(*http.Transport).Clone()}
			}
			staysOpen := func(c *http.Client, path string) bool {
				response, err := c.Post(scheme+"://"+l.Addr().String()+path, "", strings.NewReader("body"))
				if err != nil {
					t.Fatal(err)
				}
				response.Body.Close()
				return !response.Close
			}

			first, second, third := newClient(), newClient(), newClient()
			for _, c := range []*http.Client{first, first, second} {
				if !staysOpen(c, "/grow") {
					t.Fatal("a connection within the limit was closed")
				}
			}
			if !staysOpen(third, "/") {
				t.Fatal("a connection whose buffer has not grown was closed")
			}
			if staysOpen(third, "/grow") {
				t.Fatal("a connection beyond the limit stays open")
			}
			first.CloseIdleConnections()
			testcluster.Eventually(t, "one connection is left", func() bool { return s.Conns() == 1 })
			if !staysOpen(third, "/grow") {
				t.Fatal("a closed connection still counts")
			}
		})
	}
}

// listenWithSmallBuffers returns a listener whose connections begin with smallBuffer.
func listenWithSmallBuffers(t *testing.T) net.Listener {
	l := testcluster.Listen(t)
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, smallBuffer) })
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// growOnRequest reads the body. For the path /grow, it first enlarges the connection's buffer.
func growOnRequest(_ http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/grow" {
		c := r.Context().Value(connKey{}).(net.Conn)
		withoutTLS(c).(conn).SetReadBuffer(largeBuffer)
	}
	io.Copy(io.Discard, r.Body)
}
