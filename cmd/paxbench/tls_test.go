package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestMoveToTLS switches a running cluster of real processes to TLS with two rolling restarts. The cluster must keep
// accepting writes and lose none. Afterwards it must reject plaintext connections, and allow each client only what its
// certificate's role permits.
func TestMoveToTLS(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 3, 3)
	certificates := filepath.Join(t.TempDir(), "certs")
	if code, out, errs := spawn(t, "cert", "--dir", certificates, "--nodes", "3", "--valid",
		"876000h"); code != exitOK || strings.Count(out, "\n") != 6 {
		t.Fatalf("cert: exit %d\n%s%s", code, out, errs)
	}
	as := func(name string) []string { return []string{"--tls", filepath.Join(certificates, name)} }
	for _, id := range []wire.NodeID{1, 2, 3} {
		c.start(id, "--bootstrap")
	}
	l := c.load()
	l.goesOn(t)
	for _, id := range []wire.NodeID{1, 2, 3} {
		c.servers[id].end(t)
		c.start(id, append(as(fmt.Sprintf("node-%d", id)), "--plain-too")...)
		l.goesOn(t)
	}
	c.audit(l, 1, 2, 3)

	targets := []string{"--targets", strings.Join(slices.Collect(maps.Values(c.addrs)), ","), "--cluster-id", "7"}
	measured := make(chan func(), 1)
	go func() {
		args := slices.Concat([]string{"load"}, targets, as("client-write"), []string{"--clients", "2", "--rate", "500",
			"--keys", "50", "--generators", "2", "--warmup", "100ms", "--duration", "4s", "--format", "json", "-q"})
		code, out, errs := spawn(t, args...)
		measured <- func() { decode(t, code, out, errs) }
	}()
	secure, err := loadTLS(filepath.Join(certificates, "client-read"))
	if err != nil {
		t.Fatal(err)
	}
	nodes := admin.Nodes{Cluster: 7, Addrs: []string{c.addrs[1]}, TLS: secure}
	done := uint64(0)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		s, err := nodes.Status(t.Context(), 0)
		if done == 0 {
			done = s.Commands
		}
		if err == nil && s.Commands > done+100 {
			break // the load has started
		}
		if time.Now().After(deadline) {
			t.Fatalf("no load: %v, %+v", err, s)
		}
	}
	for _, id := range []wire.NodeID{1, 2, 3} {
		c.servers[id].end(t)
		c.start(id, as(fmt.Sprintf("node-%d", id))...)
	}
	(<-measured)()

	members := func(more ...string) (int, string) {
		code, out, errs := spawn(t, slices.Concat([]string{"members"}, targets, more)...)
		return code, out + errs
	}
	if code, text := members(); code != exitRuntime || !strings.Contains(text, "--tls") {
		t.Errorf("a plain client: exit %d\n%s", code, text)
	}
	if code, text := members(as("client-read")...); code != exitOK {
		t.Errorf("a client that may read: exit %d\n%s", code, text)
	}
	for _, server := range c.servers {
		if code, text := members(append(as("client-write"), "remove", "3")...); code != exitRuntime ||
			!strings.Contains(text, "needs a client certificate with role admin") ||
			!strings.Contains(text, "not done") {
			t.Errorf("a client that may write: exit %d\n%s\n%s", code, text, server.log)
		}
		// Transfer to node 4, which does not exist. If the target were already the leader, the command would succeed
		// without sending a request.
		code, _, errs := spawn(t, slices.Concat([]string{"transfer", "--to", "4", "--timeout", "10m"}, targets,
			as("client-write"))...)
		if code != exitRuntime || !strings.Contains(errs, "role admin") { // must fail at once, without retrying
			t.Errorf("leadership transfer by a client with the write role: exit %d\n%s", code, errs)
		}
		break
	}
}

// TestRunEncrypted checks that a run with --encrypt succeeds and that its record shows the setting.
func TestRunEncrypted(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	code, out, errs := spawn(t, "run", "--encrypt", "--data-dir", t.TempDir(), "--allow-tmpfs", "--no-probe",
		"--clients", "2", "--warmup", "100ms", "--duration", "500ms", "--format", "json", "-q")
	if r := decode(t, code, out, errs); r.Config.Extra["encrypt"] != "true" {
		t.Errorf("settings: %+v", r.Config.Extra)
	}
}
