package main

import (
	"bufio"
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testcluster"
)

// TestKVCommands runs each subcommand against a node with the store on disk. It then checks that the keys survive a
// kill, a backup that is restored into memory, and recovery as a new cluster.
func TestKVCommands(t *testing.T) {
	t.Parallel()
	c := founders(t, 1, 1)
	c.start(1, "--bootstrap", "--store", "disk")
	expect := func(line string, code int, want string) {
		t.Helper()
		got, out, errs := spawn(t, append(strings.Fields("kv "+line), "--targets", c.addrs[1], "--cluster-id", "7")...)
		if got != code || code == exitOK && out != want || !strings.Contains(out+errs, want) {
			t.Errorf("kv %.40s: exit %d, %q, %s; want %d, %q", line, got, out, errs, code, want)
		}
	}
	expect("get a", exitNoMatch, "no value")
	expect("put a 1 --idempotency-key x", exitOK, "version 1\n")
	expect("cas a 1 2", exitOK, "version 2\n")
	expect("cas a 1 3", exitNoMatch, "expected value")
	expect("cas a 3", exitUsage, "--absent")
	expect("cas --absent b \x1b", exitOK, "version 1\n")
	for range 2 { // more than the log keeps
		spawn(t, "kv", "put", "c", strings.Repeat("x", 100<<10), "--targets", c.addrs[1], "--cluster-id", "7")
	}
	expect("delete c --format json", exitOK, `{"version":3}`+"\n")
	c.kill(1)
	c.start(1, "--store", "disk")
	expect("put a 1 --idempotency-key x", exitOK, "version 1\n")
	expect("get a", exitOK, "2")
	expect("scan --from-key b --format json", exitOK, `{"key":"b","value":"\u001b","version":1}`+"\n")
	expect("watch a --limit 1", exitOK, "a 2 2\n")

	expect("put d 1 --if-version 1", exitNoMatch, "has version 0")
	expect("put d 1 --absent --ttl 1h", exitOK, "version 1\n")
	expect("put d", exitUsage, "standard input is empty") // the transaction below finds version 1
	expect("put d 1 --ttl 0s", exitUsage, "above 0s")
	expect("put d 1 --idempotency-key=", exitUsage, "is empty")
	expect("delete d --if-version 0", exitNoMatch, "has version 1")
	const txn = `txn {"if":[{"key":"d","version":1}],"then":[{"op":"put","key":"d","value":"2"}],"else":[{"op":"get","key":"d"}]}`
	expect(txn, exitOK, "succeeded\nd 2\n")
	expect(txn, exitNoMatch, "does not hold\nd 2 2\n")
	for _, saved := range []string{"\xef\xbb\xbf{}\r\n", "\xff\xfe{\x00}\x00\r\x00\n\x00"} { // as Windows saves a file
		cmd := exec.Command(program, "kv", "txn", "--targets", c.addrs[1], "--cluster-id", "7")
		cmd.Stdin = strings.NewReader(saved)
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != "succeeded\n" {
			t.Errorf("kv txn with the input %q: %v, %s", saved, err, out)
		}
	}
	expect(`txn {"iff":[]}`, exitUsage, "iff")
	expect("delete d --prefix", exitOK, "keys deleted: 1\n")
	expect("watch --from-position x", exitUsage, "not the position")

	backup, old := filepath.Join(t.TempDir(), "backup"), c.dirs[1]
	if code, _, errs := c.admin("backup", "-o", backup); code != exitOK {
		t.Fatal(errs)
	}
	c.kill(1)
	for _, line := range [][]string{{"restore", backup}, {"refound", "--peers", c.peers[1], "--yes", "--from", old}} {
		c.dirs[1] = filepath.Join(t.TempDir(), "new")
		if code, _, errs := spawn(t, append(line, "--to", c.dirs[1])...); code != exitOK {
			t.Fatal(errs)
		}
		c.start(1, "--store", map[string]string{"restore": "memory", "refound": "disk"}[line[0]])
		expect("scan", exitOK, "a 2 2\nb 1 \"\\x1b\"\n")
		c.kill(1)
	}
}

// TestKVOverHTTP checks the HTTP API's answers and roles, with a client that verifies the node's name as curl does.
func TestKVOverHTTP(t *testing.T) {
	t.Parallel()
	c := founders(t, 1, 1)
	c.certs = t.TempDir()
	foreign := t.TempDir()
	for _, dir := range []string{c.certs, foreign} {
		if code, _, errs := spawn(t, "cert", "--dir", dir, "--nodes", "1", "--hosts", "127.0.0.1"); code != exitOK {
			t.Fatal(errs)
		}
	}
	c.start(1, "--bootstrap", "--kv-http", "127.0.0.1:0", "--http", "127.0.0.1:0")
	getUntil(t, c.servers[1].ready.HTTP, "/readyz", http.StatusOK)
	send := func(cert, method, path, body, id string) (*http.Response, error) {
		own, err := loadTLS(cert)
		if err != nil {
			t.Fatal(err)
		}
		config := &tls.Config{RootCAs: c.clientTLS().RootCAs}
		if own != nil {
			config.Certificates = own.Certificates
		}
		r, _ := http.NewRequestWithContext(t.Context(), method, "https://"+c.servers[1].ready.KVHTTP+"/v1/"+path,
			strings.NewReader(body))
		if id != "" {
			r.Header.Set("Idempotency-Key", id)
		}
		return (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(r)
	}
	for _, cert := range []string{"", filepath.Join(foreign, "client-admin")} {
		if r, err := send(cert, "GET", "kv/a", "", ""); err == nil {
			t.Errorf("certificate %q: %s", cert, r.Status)
		}
	}
	watch, err := send(filepath.Join(c.certs, "client-read"), "GET", "watch?prefix=w", "", "")
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Body.Close()
	const read, write = "client-read", "client-write"
	for _, s := range []struct {
		cert, method, path, body, id string
		status                       int
		want                         string
	}{
		{write, "PUT", "kv/a//b", "1", "x", 200, `{"version":1}`},
		{write, "PUT", "kv/a//b?old=1", "\xff", "", 200, `{"version":2}`},
		{write, "PUT", "kv/a//b", "1", "x", 200, `{"version":1}`},
		{write, "PUT", "kv/a//b", "2", "x", 422, `"reused"`},
		{write, "PUT", "kv/a//b?absent", "", "", 409, `"mismatch"`},
		{write, "PUT", "kv/a//b?odl=1", "", "", 400, `odl`},
		{write, "PUT", "kv/big", strings.Repeat("x", 1<<20), "", 413, `"too_large"`},
		{write, "POST", "kv/a", "", "", 405, `PUT`},
		{write, "DELETE", "kv/a", "", "", 404, `"not_found"`},
		{write, "PUT", "kv/w?absent", "", "", 200, `{"version":1}`},
		{read, "GET", "kv/a//b", "", "", 200, `{"key":"a//b","value_base64":"/w==","version":2}`},
		{read, "GET", "scan?limit=1", "", "", 200, `"version":2}],"next":"/v1/scan?from=w&limit=1"}`},
		{read, "DELETE", "kv/w", "", "", 403, `"forbidden"`},
		{"node-1", "GET", "kv/w", "", "", 403, `"forbidden"`},
	} {
		r, err := send(filepath.Join(c.certs, s.cert), s.method, s.path, s.body, s.id)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(r.Body)
		if r.Body.Close(); r.StatusCode != s.status || !strings.Contains(string(body), s.want) {
			t.Errorf("%s %s: %s %s", s.method, s.path, r.Status, body)
		}
	}
	if line, err := bufio.NewReader(watch.Body).ReadString('\n'); line != `{"key":"w","value":"","version":1}`+"\n" {
		t.Errorf("watch: %q, %v", line, err)
	}
	if code, out, errs := spawn(t, append([]string{"kv", "scan", "w", "--targets", c.addrs[1], "--cluster-id", "7"},
		c.as(read)...)...); code != exitOK || out != "w 1 \"\"\n" {
		t.Errorf("kv scan with the read role: exit %d, %q, %s", code, out, errs)
	}
}

// TestKVLock checks that a command runs with a token and gives its exit code, that others wait, and that a command and
// its children are killed when the lock is lost, even if they ignore SIGTERM.
func TestKVLock(t *testing.T) {
	t.Parallel()
	c := founders(t, 1, 1)
	c.start(1, "--bootstrap")
	kv := func(args ...string) (int, string) {
		code, out, errs := spawn(t, slices.Concat([]string{"kv", args[0], "--targets", c.addrs[1], "--cluster-id", "7"}, args[1:])...)
		return code, out + errs
	}
	if code, out := kv("lock", "l", "--ttl", "1m", "--", "sh", "-c", "echo $LOCK_TOKEN; exit 42"); code != 42 || out != "1\n" {
		t.Errorf("exit %d, %s", code, out)
	}
	if code, out := kv("lock", "l", "true"); code != exitUsage {
		t.Errorf("without --: exit %d, %s", code, out)
	}
	started := filepath.Join(t.TempDir(), "started")
	var holder sync.WaitGroup
	defer holder.Wait()
	holder.Go(func() { // spawn returns only when the child's child has closed the output
		code, out := kv("lock", "l", "--ttl", "8s", "--", "sh", "-c", `trap "" TERM; sleep 100 & touch "$0"; wait; echo survived`, started)
		if code != exitNoMatch || !strings.Contains(out, "the lock is lost") || strings.Contains(out, "survived") {
			t.Errorf("the holder: exit %d, %s", code, out)
		}
	})
	testcluster.Eventually(t, "the command runs", func() bool { _, err := os.Stat(started); return err == nil })
	if code, out := kv("lock", "l", "--wait", "100ms", "--", "true"); code != exitNoMatch || !strings.Contains(out, "--wait") {
		t.Errorf("a second caller: exit %d, %s", code, out)
	}
	if code, out := kv("lock", "l", "--no-wait", "--", "echo", "ran"); code != exitNoMatch || strings.Contains(out, "ran") ||
		!strings.Contains(out, "the lock is taken") {
		t.Errorf("--no-wait for a lock that is taken: exit %d, %s", code, out)
	}
	kv("delete", "l")
	if code, out := kv("lock", "free", "--no-wait", "--", "echo", "ran"); code != exitOK || out != "ran\n" {
		t.Errorf("--no-wait for a free lock: exit %d, %s", code, out)
	}
	if code, out := kv("lock", "free", "--no-wait", "--wait", "1s", "--", "true"); code != exitUsage {
		t.Errorf("--no-wait with --wait: exit %d, %s", code, out)
	}
}
