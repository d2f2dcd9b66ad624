package ops

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/ops/status"
	"github.com/paxbench/paxbench/wire"
)

// TestServeListens checks that a node warns if its host name resolves to a loopback address that other machines cannot
// reach, unless the whole cluster runs on one machine. If the node cannot listen on its own name, the error must
// suggest --listen.
func TestServeListens(t *testing.T) {
	here := &net.TCPAddr{IP: net.IPv4(127, 0, 1, 1), Port: 7001}
	for _, x := range []struct {
		peers map[wire.NodeID]string
		named bool // whether --listen was given
		warns bool
	}{
		{peers: map[wire.NodeID]string{1: "alpha:7001", 2: "beta:7001"}, warns: true},
		{peers: map[wire.NodeID]string{1: "alpha:7001"}, warns: true},
		{peers: map[wire.NodeID]string{1: "alpha:7001", 2: "beta:7001"}, named: true},
		{peers: map[wire.NodeID]string{1: "alpha:7001", 2: "alpha:7002"}},
		{peers: map[wire.NodeID]string{1: "localhost:7001", 2: "beta:7001"}},
		{peers: map[wire.NodeID]string{1: "127.0.1.1:7001", 2: "127.0.1.2:7001"}},
	} {
		var log bytes.Buffer
		c := &serveConfig{NodeConfig: nodeconfig.NodeConfig{Node: 1, Peers: x.peers, Listen: x.peers[1]},
			listenByPeers: !x.named}
		c.warnOfLoopback(here, slog.New(slog.NewTextHandler(&log, nil)))
		if strings.Contains(log.String(), "--listen 0.0.0.0:7001") != x.warns {
			t.Errorf("%v, --listen given: %v: %q", x.peers, x.named, log.String())
		}
	}
	_, err := net.Listen("tcp", "192.0.2.1:7001") // reserved for documentation, so no interface has this address
	for _, err := range []error{err, fmt.Errorf("listen: %w", &net.DNSError{Name: "alpha", IsNotFound: true})} {
		c := &serveConfig{NodeConfig: nodeconfig.NodeConfig{Node: 1, Listen: "alpha:7001"}, listenByPeers: true}
		if said := c.explainOpen(err).Error(); !strings.Contains(said, "--listen 0.0.0.0:7001") {
			t.Errorf("%v: %s", err, said)
		}
	}
}

// TestPrintedServeCommand checks that the serve command that refound prints includes the mode, state machine and number
// of groups. Without them, the new node would refuse to start.
func TestPrintedServeCommand(t *testing.T) {
	var out strings.Builder
	p := &engine.Refounding{Node: 1, Cluster: 7, Mode: "fast", Fixed: 3, StateMachineName: "null"}
	(&app{App: &cli.App{Out: &out}}).printNextSteps(p, "new")
	if want := "--data-dir new --mode fast --sm null --groups 3\n"; !strings.Contains(out.String(), want) {
		t.Errorf("no %q in:\n%s", want, &out)
	}
}

// TestStatusEscapes checks that control characters from remote nodes are printed as visible text.
func TestStatusEscapes(t *testing.T) {
	const escapes = "\x1b[2J\u009b"
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		answer := &status.Status{Attention: []status.Finding{{What: escapes}}, Notes: []string{escapes}}
		if err := (&statusConfig{format: format}).show(&out, answer, nil); err != nil {
			t.Fatal(err)
		}
		if text := out.String(); strings.ContainsAny(text, "\x1b\u009b") || !strings.Contains(text, "[2J") {
			t.Errorf("--format %s printed %q", format, text)
		}
	}
}
