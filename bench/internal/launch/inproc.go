package launch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"golang.org/x/sys/unix"
)

// inProcess is a runner for a node that runs in this process.
type inProcess struct {
	node *engine.Node
	log  *os.File
}

func startInProcess(m *Member, nc nodeconfig.NodeConfig) (runner, error) {
	log, err := os.OpenFile(m.place.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("cluster: log of node %d: %w", m.node, err)
	}
	if d := m.cluster.config.SyncTime; d > 0 {
		nc.Disk = faultdisk.New()
		nc.Disk.Set(faultdisk.Conditions{SyncTime: d})
	}
	node, err := openWithRetry(nc, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		log.Close()
		return nil, fmt.Errorf("cluster: start node %d: %w", m.node, err)
	}
	go func() {
		if err := node.Wait(); err != nil { // Wait returns nil after a deliberate Close
			m.cluster.fail(fmt.Errorf("cluster: node %d failed: %w", m.node, err))
		}
	}()
	return inProcess{node, log}, nil
}

// openWithRetry opens the node, retrying while its port is in use. Between fork and exec, a child that is being started
// holds a copy of all our sockets, which can include the listener that this node's previous run has just closed.
func openWithRetry(nc nodeconfig.NodeConfig, log *slog.Logger) (*engine.Node, error) {
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		node, err := nc.Open(log)
		if !errors.Is(err, unix.EADDRINUSE) || time.Since(begin) > portLimit {
			return node, err
		}
	}
}

// portLimit is how long openWithRetry waits for the port to become free.
const portLimit = 5 * time.Second

// Kill closes the node normally, because an in-process node cannot crash. It exists for Cluster.Close and Cluster.Kill,
// not for faults.
func (r inProcess) Kill() error {
	defer r.log.Close()
	return r.node.Close()
}

func (r inProcess) stop(time.Duration) error { return r.Kill() }
func (inProcess) Pause() error               { return ErrNeedsProcess }
func (inProcess) Resume() error              { return ErrNeedsProcess }

func (inProcess) setDisk(context.Context, faultdisk.Conditions, bool) (faultdisk.Counts, error) {
	return faultdisk.Counts{}, ErrNeedsProcess
}

func (inProcess) exited(context.Context, time.Duration) string { return "" }
