//go:build linux

package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/custom"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"go.uber.org/atomic"
)

var kills = flag.Int("kills", 3, "number of processes to kill")

// asService is the environment variable that makes the test binary run as the service.
const asService = "COUNTERS_SERVICE"

func TestMain(m *testing.M) {
	custom.Serve(visits)
	if os.Getenv(asService) != "" {
		config.SnapshotBytes, config.RetainBytes = 4<<10, 4<<10 // take snapshots often, and make peers need snapshots
		main()
		return
	}
	os.Exit(m.Run())
}

// cluster runs three service processes. They use a loopback address of their own, so that their ports cannot clash with
// other tests.
type cluster struct {
	t         *testing.T
	dir, host string
	processes [4]*exec.Cmd // indexed by node ID
}

func startCluster(t *testing.T) *cluster {
	pid := os.Getpid()
	c := &cluster{t: t, dir: t.TempDir(), host: fmt.Sprintf("127.%d.%d.%d", 1+pid>>14&0x7f, pid>>7&0x7f, 1+pid&0x7f)}
	for id := 1; id <= 3; id++ {
		c.start(id)
		t.Cleanup(func() { c.kill(id) })
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	nodes := admin.Nodes{Cluster: config.Cluster, Addrs: []string{c.host + ":7001"}}
	if result, err := nodes.Init(ctx); err != nil || !result.Created {
		t.Fatalf("only init may create the cluster: %+v, %v", result, err)
	}
	c.await("the first write", func() bool { _, ok := c.call(1, http.MethodPost, "brief?ttl=0s"); return ok })
	return c
}

func (c *cluster) log() string { return filepath.Join(c.dir, "log") }

func (c *cluster) start(id int) {
	self, _ := os.Executable()
	log, err := os.OpenFile(c.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(self, "-id", fmt.Sprint(id), "-host", c.host)
	cmd.Dir, cmd.Env, cmd.Stderr = c.dir, append(os.Environ(), asService+"=1"), log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.processes[id] = cmd
}

func (c *cluster) kill(id int) {
	_ = c.processes[id].Process.Kill()
	_ = c.processes[id].Wait()
}

// call sends a request to one node, and returns the count. ok is false if the outcome is unknown.
func (c *cluster) call(id int, method, path string) (count int, ok bool) {
	r, _ := http.NewRequest(method, fmt.Sprintf("http://%s:%d/%s", c.host, 8000+id, path), nil)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, false
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return 0, false
	}
	if count, err = strconv.Atoi(strings.TrimSpace(string(body))); err != nil {
		c.t.Errorf("%s %s: result %q", method, path, body)
	}
	return count, true
}

func (c *cluster) await(what string, cond func() bool) {
	for begun := time.Now(); !cond(); time.Sleep(2 * time.Millisecond) {
		if time.Since(begun) > time.Minute {
			log, _ := os.ReadFile(c.log())
			c.t.Fatalf("never happened: %s\n%s", what, log[max(len(log)-8000, 0):])
		}
	}
}

func (c *cluster) read(id int, key string) (count int) {
	c.await(fmt.Sprintf("node %d answers", id), func() (ok bool) { count, ok = c.call(id, http.MethodGet, key); return ok })
	return count
}

// After a crash, a node could execute a command twice, lose one, or answer a resent one with a wrong result.
// Each writer increments a counter at one node, and expects exactly 1, 2, 3 and so on. After an unknown outcome it moves
// to a new counter. Meanwhile the test kills processes. In the end, it reads every counter from every replica.
func TestKillsUnderLoad(t *testing.T) {
	testutil.Long(t)
	c := startCluster(t)

	type outcome struct{ least, most int }
	var counters sync.Map // key -> outcome
	var acknowledged atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	for w := range 9 {
		writers.Go(func() {
			for id, round := w%3+1, 0; !stop.Load(); round++ {
				key := fmt.Sprintf("%d-%d", w, round)
				if _, up := c.call(id, http.MethodGet, key); !up {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				for n := 1; !stop.Load(); n++ {
					counters.Store(key, outcome{n - 1, n})
					count, ok := c.call(id, http.MethodPost, key+"?ttl=24h")
					if !ok {
						break
					}
					if count != n {
						t.Errorf("increment %d of %s returned %d", n, key, count)
						break
					}
					counters.Store(key, outcome{n, n})
					acknowledged.Add(1)
				}
			}
		})
	}
	more := func() {
		until := acknowledged.Load() + rand.Int64N(300)
		c.await("more writes", func() bool { return acknowledged.Load() >= until })
	}
	for i := range *kills {
		id := i%3 + 1
		more()
		c.kill(id)
		more()
		c.start(id)
		if i%5 == 4 { // sometimes kill it again while it starts, or restores a snapshot
			time.Sleep(rand.N(700 * time.Millisecond))
			c.kill(id)
			c.start(id)
		}
		c.read(id, "brief")
	}
	stop.Store(true)
	writers.Wait()

	for key, o := range counters.Range {
		want, first := o.(outcome), c.read(1, key.(string))
		for id := 1; id <= 3; id++ {
			if got := c.read(id, key.(string)); got != first || got < want.least || got > want.most {
				t.Errorf("%s is %d on node %d and %d on node 1, want %d to %d", key, got, id, first, want.least, want.most)
			}
		}
	}
	c.await("a counter expires", func() bool { return c.read(2, "brief") == 0 })
	for id := 1; id <= 3; id++ {
		_ = c.processes[id].Process.Signal(syscall.SIGTERM)
	}
	for id := 1; id <= 3; id++ {
		if err := c.processes[id].Wait(); err != nil {
			t.Errorf("process %d did not shut down cleanly: %v", id, err)
		}
	}
	log, _ := os.ReadFile(c.log())
	t.Logf("%d kills, %d acknowledged writes checked, %d snapshots installed", *kills, acknowledged.Load(),
		strings.Count(string(log), "snapshot installed"))
}

// SIGTERM must not cut off a request. This one holds back its body until the service has stopped listening.
func TestSignalFinishesRequests(t *testing.T) {
	c := startCluster(t)
	addr := c.host + ":8001"
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	exchange := func(text string, want int) {
		t.Helper()
		_, _ = io.WriteString(conn, text)
		if response, err := http.ReadResponse(responses, nil); err != nil || response.StatusCode != want {
			t.Fatalf("want status %d, got %v: %v", want, response, err)
		}
	}
	exchange("POST /tea HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 6\r\n"+
		"Content-Type: application/x-www-form-urlencoded\r\n\r\n", http.StatusContinue)
	_ = c.processes[1].Process.Signal(syscall.SIGTERM)
	c.await("the service stops listening", func() bool {
		probe, err := net.Dial("tcp", addr)
		if err == nil {
			probe.Close()
		}
		return err != nil
	})
	exchange("ttl=1h", http.StatusOK)
	if err := c.processes[1].Wait(); err != nil {
		t.Errorf("the service did not shut down cleanly: %v", err)
	}
}
