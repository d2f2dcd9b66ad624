package ops

import (
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/ops/serve"
)

// TestPortTaken checks that the error for a port in use distinguishes a listener from an outgoing connection that
// happens to have the port. Otherwise the user would search for a listening process that does not exist.
func TestPortTaken(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for addr, want := range map[string]string{
		listener.Addr().String():  "another process listens there",
		conn.LocalAddr().String(): "no process listens there, but a connection uses",
	} {
		_, err := net.Listen("tcp", addr)
		if err == nil {
			t.Fatalf("%s is free", addr)
		}
		c := &serveConfig{NodeConfig: nodeconfig.NodeConfig{Listen: addr}}
		if said := c.explainOpen(err).Error(); !strings.Contains(said, want) ||
			!strings.Contains(said, syscall.EADDRINUSE.Error()) {
			t.Errorf("%s: %s", addr, said)
		}
		if _, _, err := serve.ServePprof(addr); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--pprof %s: %v", addr, err)
		}
	}
}
