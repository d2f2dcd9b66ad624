package main

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/wire"
)

// A node must not open the store to the network without TLS, however its address is spelled, and a refusal must not use up
// the directory's first start.
func TestPlainTextNeedsLoopback(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("SKIPPED: no 'ip' on this machine: 'apt install iproute2' has it")
	}
	n := newNetwork(t)
	n.names(map[string]string{"near": "127.0.1.1", "far": "10.77.0.254", "far.localhost": "10.77.0.254"})
	dir := filepath.Join(t.TempDir(), "data")
	certs := filepath.Join(t.TempDir(), "certs")
	if out, err := n.run("cert --nodes 1 --dir " + certs); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	tls := " --tls " + filepath.Join(certs, "node-1")
	serve := "serve --node 1 --cluster-id 7 --peers 1=127.0.0.1:7001 --start auto --data-dir " + dir
	for flags, refused := range map[string]bool{
		"--listen 0.0.0.0:7001":       true,
		"--listen '[::]:7001'":        true,
		"--listen far:7001":           true,
		"--listen far.localhost:7001": true,
		"--kv-http 0.0.0.0:8001":      true,
		"--kv-http far:8001":          true,
		"--pprof 0.0.0.0:6060" + tls:  true,

		"--listen near:7001 --kv-http near:8001 --http 0.0.0.0:7002":       false,
		"--listen far:7001 --kv-http far:8001" + tls:                       false,
		"--listen far:7001 --kv-http far:8001 --pprof far:6060 --insecure": false,
	} {
		// A node that is not refused ends too, because it has no data and may not bootstrap.
		out, _ := n.run(serve + " " + flags)
		want := "--bootstrap"
		if refused {
			want = "--insecure"
		}
		if !strings.Contains(string(out), want) {
			t.Errorf("%s: want %s in: %s", flags, want, out)
		}
		if _, err := os.Stat(dir); refused && err == nil {
			t.Errorf("%s has created the data directory", flags)
		}
		noError(t, os.RemoveAll(dir))
	}
}

// A node must not acknowledge writes as durable if they are only in memory.
func TestServeRefusesTmpfs(t *testing.T) {
	t.Parallel()
	memory, err := os.MkdirTemp("/dev/shm", "paxbench-test-*")
	if err != nil {
		t.Skip("no /dev/shm here: ", err)
	}
	t.Cleanup(func() { os.RemoveAll(memory) })
	if disk, err := machine.DiskOf(memory); err != nil || !disk.Memory() {
		t.Skipf("/dev/shm is not in memory here: %+v, %v", disk, err)
	}
	linked := t.TempDir()
	noError(t, os.Symlink(memory, filepath.Join(linked, "wal")))
	peers := "1=" + freeAddrs(t, 1)[0]
	for _, dir := range []string{filepath.Join(memory, "new", "data"), linked} {
		for _, policy := range []string{"always", "interval=10ms"} {
			code, _, errs := spawn(t, serveArgs(1, dir, peers, "--fsync", policy)...)
			if code != exitUsage || !strings.Contains(errs, "tmpfs") || !strings.Contains(errs, "--fsync never") {
				t.Errorf("%s with %s: exit %d\n%s", dir, policy, code, errs)
			}
		}
	}
	startServer(t, serveArgs(1, memory, peers, "--fsync", "never", "--bootstrap")...).end(t)
}

// serve must not take over the directory of a program that embeds the engine, and answer that program's commands.
func TestServeRefusesEmbeddedDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addr := freeAddrs(t, 1)[0]
	node, err := engine.Open(engine.Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: addr}, Dir: dir,
		Bootstrap: true, Logger: slog.New(slog.DiscardHandler),
		NewStateMachine: func(wire.GroupID) engine.StateMachine {
			return engine.Simple{Do: func(cmd []byte) []byte { return cmd }}
		}})
	noError(t, err)
	_, err = node.Group(1).Do(t.Context(), []byte("x"))
	noError(t, errors.Join(err, node.Close()))
	if code, _, errs := spawn(t, serveArgs(1, dir, "1="+addr)...); code == exitOK || !strings.Contains(errs, "embeds the engine") {
		t.Errorf("exit %d\n%s", code, errs)
	}
}
