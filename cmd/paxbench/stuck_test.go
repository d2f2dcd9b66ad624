package main

import (
	"bufio"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// TestServeWithAStuckLog checks that a node starts, and exits on SIGTERM, even if its stderr is a full pipe that is
// never read.
func TestServeWithAStuckLog(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	for err == nil {
		_, err = w.Write(make([]byte, 4096))
	}
	cmd := exec.Command(program, serveArgs(1, t.TempDir()+"/data", "1="+freeAddrs(t, 1)[0], "--bootstrap")...)
	cmd.Stderr = w
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	late := time.AfterFunc(time.Minute, func() { cmd.Process.Kill() })
	defer late.Stop()
	if _, err := bufio.NewReader(out).ReadBytes('\n'); err != nil {
		t.Errorf("no ready line: %v", err)
	}
	cmd.Process.Signal(syscall.SIGTERM)
	if err := cmd.Wait(); err != nil {
		t.Errorf("it does not end by itself: %v", err)
	}
}
