package main

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestServeAtFileLimit checks how a node handles the limit on open files. It must reject new clients before they use
// up its file descriptors. If it runs out anyway, it must log the cause and resume once descriptors are available,
// instead of exiting as it does on a disk failure.
func TestServeAtFileLimit(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	addr := freeAddrs(t, 1)[0]
	s := startServer(t, serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+addr, "--bootstrap")...)
	limit := func(n uint64) {
		t.Helper()
		if err := unix.Prlimit(s.cmd.Process.Pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: 1024},
			nil); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	// The long timeout keeps the test from failing if the machine stalls.
	config := client.Config{Cluster: 7, Addrs: []string{addr}, Timeout: 6 * time.Second}
	limit(64)
	var clients []*client.Client
	for {
		c, err := client.Dial(ctx, config)
		if err == nil && len(clients) < 64 {
			clients = append(clients, c)
			defer c.Close()
			continue
		}
		var denied *transport.DeniedError
		if len(clients) < 10 || !errors.As(err, &denied) || denied.Reason != transport.RejectFiles {
			t.Fatalf("after %d clients: %v", len(clients), err)
		}
		break
	}
	value := make([]byte, 64<<10)
	put := func() error {
		_, err := clients[0].Do(ctx, kv.AppendPut(nil, []byte("k"), value))
		return err
	}
	for range 40 { // enough to fill more than two log segments
		if err := put(); err != nil {
			t.Fatalf("write at the client limit: %v", err)
		}
	}
	limit(8) // fewer files than the node already has open
	err := error(nil)
	for err == nil {
		err = put()
	}
	if !errors.Is(err, client.ErrTooManyFiles) && !strings.Contains(err.Error(), client.ErrTooManyFiles.Error()) {
		t.Errorf("write without file descriptors: %v", err)
	}
	limit(1024)
	for err != nil && ctx.Err() == nil {
		err = put()
	}
	if err != nil {
		t.Errorf("write after raising the limit: %v", err)
	}
	s.end(t)
	if log := s.log.String(); strings.Count(log, "clients are turned away") != 1 ||
		strings.Count(log, "too many files are open: this node does not vote") != 1 {
		t.Errorf("want each of the two warnings exactly once:\n%s", log)
	}
}
