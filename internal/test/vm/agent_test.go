//go:build vm && linux

package vm

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/rpc"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

const (
	// greeting tells the host that the serial port is open. The guest would drop earlier input.
	greeting = "agent\n"
	// api is the address of the HTTP API of node 1.
	api = "http://127.0.0.1:8001"
	// deadline limits each call of the agent, by the guest's clock.
	deadline = time.Minute
)

// Agent is the part of the tests that runs in the guest. Package rpc needs it and its messages to be exported.
type Agent struct {
	client  http.Client
	stalled chan io.Closer // keeps the streams of Stall open
}

// serveAgent answers calls on a serial port. It returns only if that fails.
func serveAgent(path string) error {
	port, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	agent := &Agent{
		client:  http.Client{Timeout: deadline, Transport: &http.Transport{MaxIdleConnsPerHost: writers}},
		stalled: make(chan io.Closer, slowReaders),
	}
	if err := rpc.Register(agent); err != nil {
		return err
	}
	if _, err := port.WriteString(greeting); err != nil {
		return err
	}
	rpc.ServeConn(port)
	return errors.New("the connection to the host broke")
}

// An Outcome is the result of a script. Its Code is -1 if the script missed the deadline.
type Outcome struct {
	Code   int
	Output string
}

// Shell runs a script, which stops at its first error.
func (*Agent) Shell(script string, o *Outcome) error {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", script)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		return err
	}
	*o = Outcome{cmd.ProcessState.ExitCode(), strings.TrimSpace(string(out))}
	return nil
}

// A Write names a key and the size of its value. The value follows from these, so it need not cross the serial port.
type Write struct {
	Key  string
	Size int
}

// value returns random letters. They repeat after 32 KiB, because making them is slow on an emulated CPU.
func (w Write) value() []byte {
	letters := make([]byte, min(w.Size, 32<<10))
	rand.NewChaCha8(sha256.Sum256([]byte(w.Key))).Read(letters)
	for i, b := range letters {
		letters[i] = 'a' + b%26
	}
	return bytes.Repeat(letters, 1+w.Size/(32<<10))[:w.Size]
}

// Put writes a key, and replies with the HTTP status. It retries while the node is unreachable or unavailable.
func (a *Agent) Put(w Write, status *int) (err error) {
	*status, _, err = a.request(http.MethodPut, "/v1/kv/"+w.Key, w.value())
	return err
}

// A Burst is a number of clients that each repeat a write.
type Burst struct {
	Write           Write
	Clients, Rounds int
}

// PutAll runs a burst, in which each client keeps its connection if it may. It replies with the number of requests for each
// HTTP status, where 0 stands for no answer.
func (*Agent) PutAll(b Burst, statuses *map[int]int) error {
	value := b.Write.value()
	results := make(chan int)
	for range b.Clients {
		go func() {
			own := Agent{client: http.Client{Timeout: deadline, Transport: &http.Transport{}}}
			defer own.client.CloseIdleConnections()
			for range b.Rounds {
				status, _, _ := own.requestOnce(http.MethodPut, "/v1/kv/"+b.Write.Key, value)
				results <- status
			}
		}()
	}
	for range b.Clients * b.Rounds {
		(*statuses)[<-results]++
	}
	return nil
}

// Scan replies with the size of the value of each key that has the prefix. It fails if a value is not what Put wrote.
func (a *Agent) Scan(prefix string, sizes *map[string]int) error {
	for path := "/v1/scan?prefix=" + prefix; path != ""; {
		status, body, err := a.request(http.MethodGet, path, nil)
		if err != nil {
			return err
		}
		if status != http.StatusOK {
			return fmt.Errorf("GET %s: status %d: %s", path, status, body)
		}
		var page struct {
			Entries []struct{ Key, Value string }
			Next    string
		}
		if err := json.Unmarshal(body, &page); err != nil {
			return err
		}
		for _, e := range page.Entries {
			if e.Value != string(Write{e.Key, len(e.Value)}.value()) {
				return fmt.Errorf("the value of %s is corrupt", e.Key)
			}
			(*sizes)[e.Key] = len(e.Value)
		}
		path = page.Next
	}
	return nil
}

// request repeats an HTTP request until it has a definite answer, or until the deadline.
func (a *Agent) request(method, path string, body []byte) (status int, answer []byte, err error) {
	for start := time.Now(); time.Since(start) < deadline; time.Sleep(100 * time.Millisecond) {
		status, answer, err = a.requestOnce(method, path, body)
		if err == nil && status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout {
			break
		}
	}
	return status, answer, err
}

func (a *Agent) requestOnce(method, path string, body []byte) (status int, answer []byte, err error) {
	request, err := http.NewRequest(method, api+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	response, err := a.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, answer, err
}

// Stall watches a prefix, reads a megabyte and then stops reading. It replies whether it got that far: a node may refuse
// or end a watch, or let it wait for memory. The megabyte makes the kernel enlarge the socket's buffers.
func (a *Agent) Stall(prefix string, reading *bool) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(12*time.Second, cancel).Stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, api+"/v1/watch?prefix="+prefix, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil
	}
	a.stalled <- response.Body
	_, err = io.CopyN(io.Discard, response.Body, 1<<20)
	*reading = err == nil
	return nil
}
