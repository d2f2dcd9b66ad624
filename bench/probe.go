package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/wire"
)

// Limits holds the machine's raw performance, as a reference for interpreting results.
type Limits struct {
	Fsync              env.Times      `json:"fsync_ns"` // 4 KiB write plus fdatasync, on preallocated space
	FsyncsPerSecond    float64        `json:"fsyncs_per_s"`
	LoopbackRTT        env.Times      `json:"loopback_rtt_ns"`        // 64-byte round trip over TCP
	LoopbackBandwidth  float64        `json:"loopback_bytes_per_s"`   // one TCP stream
	CRC32C             float64        `json:"crc32c_bytes_per_s"`     // on one core
	Copy               float64        `json:"copy_bytes_per_s"`       // on one core
	Pipe               env.PipeResult `json:"pipe"`                   // three-node replication without consensus
	PipeFsync          string         `json:"pipe_fsync"`             // the pipe's fsync policy, "always"
	PipeNodes          int            `json:"pipe_nodes"`             // the pipe's node count, 3
	PipeBytesPerSecond float64        `json:"pipe_frame_bytes_per_s"` // bytes written to each log
	Took               time.Duration  `json:"took_ns"`
}

// ProbeConfig configures Probe.
type ProbeConfig struct {
	// Dir is an existing directory on the file system to measure. Probe removes the files that it writes there.
	Dir string
	// Full selects the long measurement, which takes about 12 seconds instead of less than 2.
	Full bool
	// Binary is the program to start for child processes. See launch.Config.
	Binary string
	// Log, if set, receives a message before each measurement.
	Log func(format string, args ...any)
}

type probeTimes struct{ fsync, rtt, bandwidth, memory, pipe time.Duration }

var (
	quickProbe = probeTimes{250 * time.Millisecond, 100 * time.Millisecond, 100 * time.Millisecond,
		20 * time.Millisecond, 600 * time.Millisecond}
	fullProbe = probeTimes{3 * time.Second, 2 * time.Second, time.Second, 200 * time.Millisecond, 4 * time.Second}
)

// Probe measures the machine's limits, one after the other.
func Probe(ctx context.Context, c ProbeConfig) (Limits, error) {
	begin := time.Now()
	times := quickProbe
	if c.Full {
		times = fullProbe
	}
	say := func(what string, d time.Duration) {
		if c.Log != nil {
			c.Log("probing %s for %s", what, d)
		}
	}
	held, err := runner.MakeDir(c.Dir, "probe-*")
	if err != nil {
		return Limits{}, fmt.Errorf("bench: probe: %w", err)
	}
	defer held.Remove()
	dir := held.Path
	l := Limits{PipeFsync: "always", PipeNodes: pipeNodes}
	say("fdatasync", times.fsync)
	if l.Fsync, err = env.Fsync(ctx, dir, times.fsync); err != nil {
		return l, err
	}
	l.FsyncsPerSecond = float64(l.Fsync.Count) / times.fsync.Seconds()
	say("loopback round trips", times.rtt)
	if l.LoopbackRTT, err = env.LoopbackRTT(ctx, times.rtt); err != nil {
		return l, err
	}
	say("loopback bandwidth", times.bandwidth)
	if l.LoopbackBandwidth, err = env.LoopbackBandwidth(ctx, times.bandwidth); err != nil {
		return l, err
	}
	say("CRC32C and copying", 2*times.memory)
	l.CRC32C, l.Copy = env.CRC32C(times.memory), env.Copy(times.memory)
	say("the bare replicated pipe", times.pipe)
	if l.Pipe, err = probePipe(ctx, dir, c.Binary, times.pipe); err != nil {
		return l, err
	}
	l.PipeBytesPerSecond = float64(l.Pipe.Frames*l.Pipe.FrameBytes) / times.pipe.Seconds()
	l.Took = time.Since(begin)
	return l, nil
}

const pipeNodes = 3

// PipePeerCommand is the subcommand that runs a follower of the bare replication pipe.
const PipePeerCommand = "pipe-peer"

// PipePeer is the main function of a pipe follower. It reads an env.PipeConfig as JSON, replies with its address, and
// runs until its input is closed.
func PipePeer(_ context.Context, in io.Reader, out io.Writer) error {
	var c env.PipeConfig
	if err := json.NewDecoder(in).Decode(&c); err != nil {
		return fmt.Errorf("bench: pipe: settings: %w", err)
	}
	n, err := env.OpenPipe(c)
	if err != nil {
		return err
	}
	err = json.NewEncoder(out).Encode(n.Addr())
	_, _ = io.Copy(io.Discard, in)
	return errors.Join(err, n.Close())
}

// probePipe measures the pipe, a baseline that replicates without consensus (see package env). The leader runs in this
// process, and the followers in child processes.
func probePipe(ctx context.Context, dir, binary string, length time.Duration) (env.PipeResult, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return env.PipeResult{}, fmt.Errorf("bench: pipe: %w", err)
	}
	defer listener.Close() // the leader takes over the listener once it is open
	at, id := listener.Addr().String(), newClusterID()
	leader := env.PipeConfig{Node: 1, Cluster: id, Listener: listener, Peers: map[wire.NodeID]string{1: at},
		Dir: filepath.Join(dir, "pipe1")}
	for node := wire.NodeID(2); node <= pipeNodes; node++ {
		cmd := exec.Command(cmp.Or(binary, host.SelfBinary), PipePeerCommand)
		cmd.Stderr = os.Stderr
		cmd.Env = child.Env(os.Environ())
		p, err := child.StartPiped(cmd, child.Single)
		if err != nil {
			return env.PipeResult{}, err
		}
		kill := func() { _ = p.Signal(syscall.SIGKILL) }
		defer func() {
			kill()
			<-p.Exited()
			_ = p.Out().Close()
		}()
		defer context.AfterFunc(ctx, kill)()
		c := env.PipeConfig{Node: node, Cluster: id, Listen: "127.0.0.1:0", Peers: map[wire.NodeID]string{1: at,
			node: "127.0.0.1:0"}, Dir: filepath.Join(dir, fmt.Sprintf("pipe%d", node))}
		var reached string
		if err := errors.Join(json.NewEncoder(p.In()).Encode(c), json.NewDecoder(p.Out()).Decode(&reached)); err != nil {
			return env.PipeResult{}, fmt.Errorf("bench: pipe: node %d ended before it was ready: %w", node, err)
		}
		leader.Peers[node] = reached
	}
	n, err := env.OpenPipe(leader)
	if err != nil {
		return env.PipeResult{}, err
	}
	load := env.ProbeLoad
	load.Length = length
	result, err := n.Run(ctx, load)
	return result, errors.Join(err, n.Close())
}
