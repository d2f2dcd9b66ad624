//go:build linux

package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"go.uber.org/atomic"
)

// asService is the environment variable that makes the test binary run as the service.
const asService = "KEYS_SERVICE"

func TestMain(m *testing.M) {
	if os.Getenv(asService) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// cluster runs three service processes. They use a loopback address of their own, so that their ports cannot clash with
// other tests.
type cluster struct {
	t         *testing.T
	dir       string
	host      string
	processes [4]*exec.Cmd // indexed by node ID, starting at 1
	logs      [4]*bytes.Buffer
}

func (c *cluster) web(id int) string { return fmt.Sprintf("%s:%d", c.host, 8000+id) }

func (c *cluster) start(id int) {
	c.t.Helper()
	list := func(port int) string {
		return fmt.Sprintf("%[1]s:%[2]d,%[1]s:%[3]d,%[1]s:%[4]d", c.host, port+1, port+2, port+3)
	}
	cmd := exec.Command(os.Args[0], "-id", fmt.Sprint(id), "-dir", filepath.Join(c.dir, fmt.Sprint(id)), "-peers", list(7000), "-http", list(8000))
	cmd.Env = append(os.Environ(), asService+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	c.logs[id] = new(bytes.Buffer)
	cmd.Stderr = c.logs[id]
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.processes[id] = cmd
}

// kill stops a process abruptly, with no chance to shut down cleanly.
func (c *cluster) kill(id int) {
	_ = c.processes[id].Process.Kill()
	_ = c.processes[id].Wait()
}

// do retries a request on each process in turn until it succeeds. It returns the response body and the address that
// served it.
func (c *cluster) do(method, key, value string) (answer, leader string) {
	client := http.Client{Timeout: 5 * time.Second}
	for try := 0; time.Since(started) < 2*time.Minute; try++ {
		r, err := http.NewRequest(method, "http://"+c.web(1+try%3)+"/keys/"+key, strings.NewReader(value))
		if err != nil {
			c.t.Fatal(err)
		}
		if response, err := client.Do(r); err == nil { // the client follows redirects
			body, err := io.ReadAll(response.Body)
			response.Body.Close()
			if err == nil && response.StatusCode == http.StatusOK {
				return string(body), response.Request.URL.Host
			}
			if response.StatusCode == http.StatusNotFound {
				return "not found", ""
			}
		}
		time.Sleep(5 * time.Millisecond)
	}
	c.t.Errorf("%s %s is never answered", method, key)
	return "", ""
}

var started = time.Now()

// Acknowledged writes must survive the death of the leader, and a restarted process must catch up. The test kills the
// leader under load and restarts it. It then kills another process, so that every majority must include the restarted
// one.
func TestLeaderKilledUnderLoad(t *testing.T) {
	testutil.Slow(t)
	pid := os.Getpid()
	c := &cluster{t: t, dir: t.TempDir(), host: fmt.Sprintf("127.%d.%d.%d", 1+pid>>14&0x7f, pid>>7&0x7f, 1+pid&0x7f)}
	for id := 1; id <= 3; id++ {
		c.start(id)
		defer func() { c.kill(id) }()
	}
	_, leader := c.do(http.MethodPut, "first", "1")
	if r, err := http.NewRequest(http.MethodPut, "http://"+leader+"/keys/%ff", strings.NewReader("2")); err != nil {
		t.Fatal(err)
	} else if response, err := http.DefaultClient.Do(r); err != nil || response.StatusCode != http.StatusBadRequest {
		t.Errorf("PUT with an invalid UTF-8 key: %v, %v", response, err)
	}

	var acknowledged atomic.Int64
	var writers sync.WaitGroup
	var stop atomic.Bool
	written := make([]int, 4)
	for w := range written {
		writers.Go(func() {
			for i := 0; !stop.Load(); i++ {
				c.do(http.MethodPut, fmt.Sprintf("%d-%d", w, i), fmt.Sprint("value ", i))
				written[w] = i + 1
				acknowledged.Add(1)
			}
		})
	}
	more := func() {
		for until := acknowledged.Load() + 200; acknowledged.Load() < until && !t.Failed(); {
			time.Sleep(time.Millisecond)
		}
	}
	more()
	first := 0
	for id := 1; id <= 3; id++ {
		if c.web(id) == leader {
			first = id
		}
	}
	c.kill(first)
	more()
	c.start(first)
	more()
	stop.Store(true)
	writers.Wait()
	second := first%3 + 1
	c.kill(second)

	for w, count := range written {
		for i := range count {
			if got, _ := c.do(http.MethodGet, fmt.Sprintf("%d-%d", w, i), ""); got != fmt.Sprint("value ", i) {
				t.Errorf("%d-%d was acknowledged, and is %q", w, i, got)
			}
		}
	}
	for id := 1; id <= 3; id++ {
		if id == second {
			continue
		}
		_ = c.processes[id].Process.Signal(syscall.SIGTERM)
		if err := c.processes[id].Wait(); err != nil {
			t.Errorf("process %d did not shut down cleanly: %v\n%s", id, err, c.logs[id])
		}
	}
	t.Logf("%d writes, %v", acknowledged.Load(), time.Since(started))
}
