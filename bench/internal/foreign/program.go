package foreign

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/system"
)

// This file is the benchmark's side of the protocol.

// installAdapter is the remedy for a missing or mismatched adapter program.
const installAdapter = "run `make systems` in the paxbench source tree, " +
	"or `go install -C bench/systems ./cmd/paxbench-systems` for the adapters alone"

// findAdapter resolves the value of --system, which is NAME, PATH or PATH:NAME. name is empty if only a path was given.
func findAdapter(value string) (path, name string, err error) {
	if !strings.Contains(value, "/") {
		path, err = lookAdapter("paxbench-system-" + value)
		if err != nil {
			path, err = lookAdapter("paxbench-systems")
		}
		if err != nil {
			return "", "", fmt.Errorf("neither paxbench-system-%s nor paxbench-systems is installed. "+
				"For etcd, nats and zookeeper, %s", value, installAdapter)
		}
		return path, value, nil
	}
	path = value
	if i := strings.LastIndexByte(value, ':'); i > strings.LastIndexByte(value, '/') {
		path, name = value[:i], value[i+1:]
	}
	if _, err := exec.LookPath(path); err != nil {
		return "", "", fmt.Errorf("a value with a slash must be the path of an adapter program: %w", errors.Unwrap(err))
	}
	path, err = filepath.Abs(path)
	return path, name, err
}

// OwnAdapter returns the path of the adapter for a value of --system. It returns "" if there is none, or if the adapter
// is this project's.
func OwnAdapter(value string) string {
	if path, _, err := findAdapter(value); err == nil && filepath.Base(path) != "paxbench-systems" {
		return path
	}
	return ""
}

// Programs returns the paths of the adapter for a value of --system, and of the server's files unless the cluster is
// already running. A server that consists of jars includes "java". It returns what it could find; a run reports the errors.
func Programs(ctx context.Context, value string, options map[string]string, running bool) []string {
	path, name, err := findAdapter(value)
	if err != nil {
		return nil
	}
	c, err := startController(ctx, host.NewLocal(""), path)
	if err != nil {
		return []string{path}
	}
	defer c.close()
	q := Question{System: name, Cluster: system.Cluster{Running: running, Options: options}}
	setup, _ := ask[Setup](ctx, c, "Setup", q, reachLimit)
	if slices.ContainsFunc(setup.Files, func(file string) bool { return filepath.Ext(file) == ".jar" }) {
		setup.Files = append(setup.Files, "java")
	}
	return append([]string{path}, setup.Files...)
}

// lookAdapter prefers the program beside this one, which is the most likely to speak the same protocol.
func lookAdapter(name string) (string, error) {
	if self, err := os.Executable(); err == nil {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), name)); err == nil {
			return path, nil
		}
	}
	return system.LookPath(name, "")
}

// controller is an adapter process in the control role. It is safe for concurrent use.
type controller struct {
	process host.Process
	client  *rpc.Client
}

const greetingLimit = 20 * time.Second

// startController starts the adapter program at path, a path on this machine, on h.
func startController(ctx context.Context, h host.Host, path string) (*controller, error) {
	installed, err := h.Install(ctx, path)
	if err != nil {
		return nil, err
	}
	p, err := h.Start(ctx, host.Command{Path: installed, Args: []string{filepath.Base(path), Argument, controlRole}})
	if err != nil {
		return nil, err
	}
	c := &controller{process: p}
	waiting, cancel := context.WithTimeout(ctx, greetingLimit)
	defer cancel()
	defer context.AfterFunc(waiting, c.close)()
	out := bufio.NewReader(p.Out())
	line, _ := out.ReadSlice('\n')
	if err := checkGreeting(path, string(line)); err != nil {
		c.close()
		return nil, err
	}
	c.client = rpc.NewClient(pipe{out, p.In()})
	return c, nil
}

func checkGreeting(path, line string) error {
	version, ok := strings.CutPrefix(strings.TrimSpace(line), greetingPrefix)
	switch {
	case !ok:
		return fmt.Errorf("%s did not answer as an adapter; its main function must call bench.ServeSystems", path)
	case version != protocolVersion:
		return fmt.Errorf("%s speaks version %s of the adapter protocol, but this paxbench speaks version %s. "+
			"Build both from the same source; for paxbench-systems, %s", path, version, protocolVersion, installAdapter)
	}
	return nil
}

func (c *controller) close() {
	_ = c.process.Signal(syscall.SIGKILL)
	<-c.process.Exited()
	_ = c.process.In().Close()
	_ = c.process.Out().Close()
}

// answerSlack is how long after its limit the answer to a question may still arrive.
const answerSlack = 2 * time.Second

// ask calls a method of Control.
func ask[T any](ctx context.Context, c *controller, method string, q Question, limit time.Duration) (T, error) {
	q.Limit = limit
	ctx, cancel := context.WithTimeoutCause(ctx, limit+answerSlack, os.ErrDeadlineExceeded)
	defer cancel()
	var none T
	out := new(T) // a late answer is written to it after ask has returned
	select {
	case call := <-c.client.Go("Control."+method, q, out, nil).Done:
		if errors.Is(call.Error, rpc.ErrShutdown) || errors.Is(call.Error, io.ErrUnexpectedEOF) {
			return none, errAdapterExited
		}
		if text, ok := strings.CutPrefix(fmt.Sprint(call.Error), refusedPrefix); ok {
			return none, system.Refusef("%s", text)
		}
		return *out, call.Error
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

var errAdapterExited = errors.New("the adapter program has exited")
