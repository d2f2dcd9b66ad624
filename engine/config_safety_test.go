package engine

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// openAlone opens and closes a single node.
func openAlone(dir string, change func(*Config)) error {
	c := Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: dir, Bootstrap: true,
		SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
		NewStateMachine: func(wire.GroupID) StateMachine { return Simple{Do: func([]byte) []byte { return nil }} }}
	change(&c)
	n, err := Open(c)
	if err != nil {
		return err
	}
	return n.Close()
}

// publicListener is on loopback, but claims to accept connections on every address.
type publicListener struct{ net.Listener }

func (publicListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero, Port: 7001} }

// A listener or a transport that the program has made must not get around the refusal of plain text.
func TestOpenRefusesPlainText(t *testing.T) {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return publicListener{l}
	}
	for name, set := range map[string]func(*Config){
		"Listener": func(c *Config) { c.Listener = listen() },
		"Transport": func(c *Config) {
			tcp, err := transport.Listen(transport.Config{Self: 1, Cluster: 7, Listener: listen()})
			if err != nil {
				t.Fatal(err)
			}
			c.Transport = tcp
		},
	} {
		dir := t.TempDir()
		if err := openAlone(dir, set); !errors.As(err, new(*netutil.ExposureError)) {
			t.Errorf("%s: %v", name, err)
		}
		if err := openAlone(dir, func(c *Config) { set(c); c.Insecure = true }); err != nil {
			t.Errorf("%s with Insecure: %v", name, err)
		}
	}
}

// Open must refuse a directory in memory, but not if that is where the system keeps the files of tests.
func TestOpenRefusesTmpfs(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "paxbench-test-*")
	if err != nil {
		t.Skip("no /dev/shm here: ", err)
	}
	defer os.RemoveAll(dir)
	if disk, err := machine.DiskOf(dir); err != nil || !disk.Memory() {
		t.Skipf("/dev/shm is not in memory here: %+v, %v", disk, err)
	}
	t.Setenv("GOTMPDIR", "")
	t.Setenv("TMPDIR", "/var/tmp")
	if err := openAlone(dir, func(*Config) {}); !errors.As(err, new(*machine.NotDurableError)) {
		t.Errorf("outside the temporary directory: %v", err)
	}
	t.Setenv("TMPDIR", dir)
	if err := openAlone(dir, func(*Config) {}); err != nil {
		t.Errorf("in the temporary directory: %v", err)
	}
}
