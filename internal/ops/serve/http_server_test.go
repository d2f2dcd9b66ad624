package serve

import (
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testcluster"
	"go.uber.org/atomic"
)

func start(t *testing.T, limits httpLimits, handler func()) (*HTTPServer, string) {
	t.Parallel()
	l := testcluster.Listen(t)
	s := startHTTP(l, &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handler() })}, limits)
	t.Cleanup(func() { s.Stop(0) })
	return s, l.Addr().String()
}

// get sends a request over a connection of its own, which it leaves open.
func get(t *testing.T, addr string) {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	response, err := (&http.Client{Transport: transport}).Get("http://" + addr)
	if err != nil {
		t.Error(err)
		return
	}
	io.Copy(io.Discard, response.Body)
	response.Body.Close()
}

// Idle and silent connections must give way to new clients, and never exceed the limit.
func TestIdleConnectionsGiveWay(t *testing.T) {
	for name, limits := range map[string]httpLimits{"conns": {Conns: connsLeast, Files: 1}, "files": {Conns: 100}} {
		t.Run(name, func(t *testing.T) {
			var server atomic.Pointer[HTTPServer]
			s, addr := start(t, limits, func() {
				if n := server.Load().Conns(); n > connsLeast {
					t.Errorf("%d connections", n)
				}
			})
			server.Store(s)
			for range connsLeast {
				silent, err := net.Dial("tcp", addr)
				if err != nil {
					t.Fatal(err)
				}
				defer silent.Close()
			}
			for range connsLeast + 1 {
				get(t, addr)
			}
		})
	}
}

// Stop must let a request finish, and must not wait for an idle connection.
func TestStopFinishesRequests(t *testing.T) {
	var blocks atomic.Bool
	running, finish := make(chan struct{}), make(chan struct{})
	s, addr := start(t, httpLimits{Conns: 10, Files: 1}, func() {
		if blocks.Load() {
			close(running)
			<-finish
		}
	})
	get(t, addr)
	blocks.Store(true)
	var all sync.WaitGroup
	all.Go(func() { get(t, addr) })
	<-running
	all.Go(func() { s.Stop(time.Hour) })
	testcluster.Eventually(t, "the idle connection is closed", func() bool { return s.Conns() == 1 })
	close(finish)
	all.Wait()
}
