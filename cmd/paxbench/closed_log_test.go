package main

import (
	"os"
	"os/exec"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// A node whose log has no reader any more must keep serving, and must still stop cleanly.
func TestServeWithClosedLog(t *testing.T) {
	long(t)
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r.Close()
	addr := freeAddrs(t, 1)[0]
	s := &server{cmd: exec.Command(program, serveArgs(1, t.TempDir(), "1="+addr, "--bootstrap")...), log: &liveLog{}}
	s.cmd.Stderr = w
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer s.end(t)
	testcluster.Eventually(t, "the node takes a write", func() bool {
		code, _, _ := spawn(t, "kv", "put", "k", "v", "--targets", addr, "--cluster-id", "7")
		return code == exitOK
	})
}
