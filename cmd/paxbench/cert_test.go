package main

import (
	"cmp"
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// TestCertSaysWhatItDoes checks that the cert command tells the user when it creates a certificate authority or
// shortens a certificate's lifetime. The command must also refuse a directory whose authority is incomplete, missing or
// expired.
func TestCertSaysWhatItDoes(t *testing.T) {
	t.Parallel()
	dir, expired := t.TempDir(), t.TempDir()
	if _, err := certs.OpenAuthority(expired, -time.Minute); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		dir, remove, valid string
		code               int
		says               string
	}{
		{dir, "", "1h", exitOK, "created a new authority"},
		{dir, "", "2h", exitOK, ""},
		{dir, "", "11h", exitOK, "so the new certificates do too"},
		{dir, "ca.crt", "1h", exitRuntime, "ca.crt is missing"},
		{dir, "ca.key", "1h", exitRuntime, "it holds node-1.crt, but not the authority"},
		{expired, "", "1h", exitRuntime, "expired on"},
	} {
		if x.remove != "" {
			os.Remove(filepath.Join(x.dir, x.remove))
		}
		code, _, errs := call(nil, "cert", "--dir", x.dir, "--node", "1", "--valid", x.valid)
		if code != x.code || !strings.Contains(errs, x.says) || (errs == "") != (x.says == "") {
			t.Errorf("%+v: exit %d: %s", x, code, errs)
		}
	}
}

// TestCertKeepsHosts checks that a renewal keeps each certificate's own host names, without which every HTTPS client
// would fail, and that the command prints the names that the certificate really has.
func TestCertKeepsHosts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, x := range []struct{ args, node1, node2 string }{
		{"--nodes 2 --hosts *.example,127.0.0.1,::1", "*.example,127.0.0.1,::1", "*.example,127.0.0.1,::1"},
		{"--node 1", "*.example,127.0.0.1,::1", "*.example,127.0.0.1,::1"},
		{"--node 1 --hosts a.example", "a.example", "*.example,127.0.0.1,::1"},
		{"--nodes 2", "a.example", "*.example,127.0.0.1,::1"},
		{"--node 1 --hosts none", "", "*.example,127.0.0.1,::1"},
	} {
		code, out, errs := call(nil, append([]string{"cert", "--dir", dir}, strings.Fields(x.args)...)...)
		first, _, _ := strings.Cut(out, "\n")
		if code != exitOK || !strings.HasSuffix(first, "hosts: "+cmp.Or(x.node1, "none")) {
			t.Fatalf("%s: exit %d\n%s%s", x.args, code, out, errs)
		}
		for name, want := range map[string]string{"node-1": x.node1, "node-2": x.node2} {
			pair, err := tls.LoadX509KeyPair(filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key"))
			if err != nil {
				t.Fatal(err)
			}
			got := pair.Leaf.DNSNames
			for _, ip := range pair.Leaf.IPAddresses {
				got = append(got, ip.String())
			}
			if strings.Join(got, ",") != want {
				t.Errorf("%s: %s has the names %q, want %q", x.args, name, got, want)
			}
		}
	}
}

// Without host names, HTTPS clients refuse the node that replaces another. It must get the names that the others share,
// but no name of a single machine, and the operator must be warned.
func TestCertForNewNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, x := range []struct {
		args, hosts string
		warns       bool
	}{
		{"--nodes 2", "none", false},
		{"--node 3", "none", false},
		{"--nodes 3 --hosts kv.example,a.example", "kv.example,a.example", false},
		{"--node 4", "kv.example,a.example", true},
		{"--node 2 --hosts b.example,kv.example", "b.example,kv.example", false},
		{"--node 5", "kv.example", true},
		{"--node 6 --hosts none", "none", false},
		{"--node 7", "none", true},
	} {
		code, out, errs := call(nil, append([]string{"cert", "--dir", dir}, strings.Fields(x.args)...)...)
		if code != exitOK || !strings.Contains(out, "hosts: "+x.hosts+"\n") || strings.Contains(errs, "--hosts") != x.warns {
			t.Errorf("%s: exit %d\n%s%s", x.args, code, out, errs)
		}
	}
}

// TestServeRefusesBadRenewal gives a running node the certificate of another node and sends it SIGHUP. The node must
// keep serving with its own certificate. Its log and the status command must both say why the new one was refused.
func TestServeRefusesBadRenewal(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), freeAddrs(t, 1)[0]
	in := func(name string) string { return filepath.Join(dir, name) }
	if code, _, errs := call(nil, "cert", "--dir", dir); code != exitOK {
		t.Fatal(errs)
	}
	s := startServer(t, serveArgs(1, in("data"), "1="+addr, "--bootstrap", "--tls", in("node-1"))...)
	for _, ext := range []string{".key", ".crt"} {
		if err := os.Rename(in("node-2"+ext), in("node-1"+ext)); err != nil {
			t.Fatal(err)
		}
	}
	s.cmd.Process.Signal(syscall.SIGHUP)
	const reason = "node 1 cannot use a certificate of node 2"
	status := func() (int, string) {
		code, out, _ := spawn(t, "status", "--targets", addr, "--cluster-id", "7", "--tls", in("client-read"))
		return code, out
	}
	testcluster.Eventually(t, "status reports the renewal", func() bool {
		code, out := status()
		return code == exitAttention && strings.Contains(out, reason)
	})
	call(nil, "cert", "--dir", dir, "--node", "1")
	testcluster.Eventually(t, "a good renewal is accepted", func() bool {
		code, out := status()
		return code != exitRuntime && !strings.Contains(out, reason)
	})
	s.end(t)
	for _, want := range []string{"SIGHUP", "refused the renewed certificate", reason, "loaded the certificate"} {
		if !strings.Contains(s.log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, s.log)
		}
	}
}

// A node withdraws its trust in an authority. The clients and the peer that have certificates from it must lose their open
// connections, or they would go on reading the store.
func TestWithdrawnAuthorityClosesConnections(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	kept, withdrawn, addrs := t.TempDir(), t.TempDir(), freeAddrs(t, 3)
	var authorities [][]byte
	for _, dir := range []string{kept, withdrawn} {
		if code, _, errs := call(nil, "cert", "--dir", dir, "--hosts", "127.0.0.1"); code != exitOK {
			t.Fatal(errs)
		}
		text, err := os.ReadFile(dir + "/ca.crt")
		check(err)
		authorities = append(authorities, text)
	}
	for _, dir := range []string{kept, withdrawn} {
		check(os.WriteFile(dir+"/ca.crt", slices.Concat(authorities...), 0o600))
	}
	peers := "1=" + addrs[0] + ",2=" + addrs[1]
	startServer(t, serveArgs(1, kept+"/data", peers, "--bootstrap", "--tls", kept+"/node-1", "--kv-http", addrs[2])...)
	startServer(t, serveArgs(2, withdrawn+"/data", peers, "--bootstrap", "--tls", withdrawn+"/node-2")...)
	writes := func() bool {
		code, _, _ := spawn(t, "kv", "put", "k", "v", "--targets", addrs[0], "--cluster-id", "7", "--timeout", "2s",
			"--tls", kept+"/client-write")
		return code == exitOK
	}
	testcluster.Eventually(t, "the cluster takes writes", writes)

	dial := func(dir string) (*client.Node, *tls.Config) {
		config, err := certs.Beside(dir + "/client-read").Load()
		check(err)
		conn, err := client.NodeConfig{Addr: addrs[0], Cluster: 7, TLS: config}.Dial(t.Context())
		check(err)
		t.Cleanup(func() { conn.Close() })
		_, err = conn.Welcome(t.Context())
		check(err)
		return conn, config
	}
	good, _ := dial(kept)
	bad, config := dial(withdrawn)
	web := http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: 30 * time.Second}
	watch, err := web.Get("https://" + addrs[2] + "/v1/watch")
	check(err)
	defer watch.Body.Close()
	if watch.StatusCode != http.StatusOK {
		t.Fatal(watch.Status)
	}

	check(os.WriteFile(kept+"/ca.crt", authorities[0], 0o600))
	if _, err := io.Copy(io.Discard, watch.Body); os.IsTimeout(err) {
		t.Error("the watch over HTTP goes on")
	}
	testcluster.Eventually(t, "the client is disconnected", func() bool {
		_, err := bad.Welcome(t.Context())
		return err != nil
	})
	testcluster.Eventually(t, "the peer is disconnected", func() bool { return !writes() })
	_, err = good.Welcome(t.Context())
	check(err)
}
