package cluster

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/disk"
	"golang.org/x/sys/unix"
)

// Ready is the JSON line that a node prints on standard output once it is listening. The benchmark waits for this line,
// and other programs that start `paxbench serve` can do the same.
type Ready struct {
	Ready bool   `json:"ready"`
	Node  uint32 `json:"node"`
	Addr  string `json:"addr"`
	PID   int    `json:"pid"`
	// Pprof is the address at which the node serves profiles, if enabled.
	Pprof string `json:"pprof,omitempty"`
	HTTP  string `json:"http,omitempty"` // the address for metrics and health checks, if enabled
	// KVHTTP is the address of the key-value store's HTTP API, if enabled.
	KVHTTP string `json:"kv_http,omitempty"`
}

// answerLimit is how long a node may take to reply to a disk control request. It is generous because a machine can
// stall for seconds.
const answerLimit = 20 * time.Second

// logTailBytes is how much of a dead child's log is included in an error.
const logTailBytes = 2 << 10

// process is one run of a child process, from its start to its exit.
type process struct {
	name string
	cmd  *exec.Cmd
	// control is the child's standard input. The child exits when this pipe is closed, which also happens if the parent
	// dies.
	control io.WriteCloser
	logPath string
	ready   chan Ready
	answers chan disk.Answer
	exited  chan struct{} // closed once the child has been reaped and state is valid

	mu           sync.Mutex
	exitExpected bool // exitExpected is set before every signal or disk fault that may make the child exit.
	state        *os.ProcessState
}

// startProcess starts binary with args. It appends the child's standard error to logPath and scans its standard output
// for the Ready line. onExit is called once, on a separate goroutine, after the child has exited.
func startProcess(name, binary string, args, env []string, logPath string, onExit func(*process)) (*process, error) {
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("cluster: log of %s: %w", name, err)
	}
	defer log.Close() // the child has its own descriptor
	cmd := exec.Command(binary, args...)
	cmd.Args[0] = "paxbench"
	cmd.Stderr, cmd.Env = log, env
	piped, err := StartPiped(cmd)
	if err != nil {
		return nil, fmt.Errorf("cluster: %s: %w", name, err)
	}
	p := &process{name: name, cmd: cmd, control: piped.In, logPath: logPath, ready: make(chan Ready, 1),
		answers: make(chan disk.Answer, 1), exited: make(chan struct{})}
	go p.readOutput(piped.Out)
	go p.reap(piped.Ended, onExit)
	return p, nil
}

func (p *process) readOutput(out io.ReadCloser) {
	defer out.Close()
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		var r Ready
		if json.Unmarshal(lines.Bytes(), &r) == nil && r.Ready {
			select {
			case p.ready <- r:
			default: // ignore a duplicate Ready line
			}
		}
		var a disk.Answer
		if json.Unmarshal(lines.Bytes(), &a) == nil && a.Disk != nil {
			select {
			case p.answers <- a:
			default: // drop an unsolicited reply
			}
		}
	}
	io.Copy(io.Discard, out) // keep draining after an overlong line, or the child would block on a full pipe
}

func (p *process) reap(ended <-chan error, onExit func(*process)) {
	<-ended // the error adds nothing to ProcessState
	p.mu.Lock()
	p.state = p.cmd.ProcessState
	p.mu.Unlock()
	p.control.Close()
	close(p.exited)
	onExit(p)
}

// waitReady waits for the child's Ready line. If the child exits first, the error includes the tail of its log.
func (p *process) waitReady(ctx context.Context, limit time.Duration) (Ready, error) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case r := <-p.ready:
		return r, nil
	case <-p.exited:
		return Ready{}, p.exitError()
	case <-timer.C:
		return Ready{}, fmt.Errorf("cluster: %s is not ready after %s%s", p.name, limit, p.tail())
	case <-ctx.Done():
		return Ready{}, context.Cause(ctx)
	}
}

// exitError returns the error that describes an unexpected exit.
func (p *process) exitError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	how := "ended"
	if p.state != nil {
		how = p.state.String()
	}
	return fmt.Errorf("cluster: %s exited unexpectedly (%s)%s", p.name, how, p.tail())
}

func (p *process) tail() string {
	tail := strings.TrimSpace(tailOf(p.logPath, logTailBytes))
	if tail == "" {
		return "; its log " + p.logPath + " is empty"
	}
	return "; the end of its log " + p.logPath + ":\n    " + strings.ReplaceAll(tail, "\n", "\n    ")
}

// tailOf returns the complete lines within the last n bytes of a file, or "" if the file cannot be read.
func tailOf(path string, n int64) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	from := max(0, info.Size()-n)
	text, err := io.ReadAll(io.NewSectionReader(f, from, info.Size()-from))
	if err != nil {
		return ""
	}
	if from > 0 {
		if i := bytes.IndexByte(text, '\n'); i >= 0 {
			text = text[i+1:]
		}
	}
	return string(text)
}

// exitedUnexpectedly reports whether the child's exit was not caused by the parent. Call it only after the exit.
func (p *process) exitedUnexpectedly() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.exitExpected
}

func (p *process) signal(sig os.Signal, ends bool) error {
	p.mu.Lock()
	if ends {
		p.exitExpected = true
	}
	p.mu.Unlock()
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("cluster: signal %s to %s: %w", sig, p.name, err)
	}
	return nil
}

// setDisk implements runner.setDisk. The member's lock serializes calls.
func (p *process) setDisk(ctx context.Context, c disk.Conditions, mayEnd bool) (disk.Counts, error) {
	p.mu.Lock()
	p.exitExpected = mayEnd
	p.mu.Unlock()
	order, err := json.Marshal(c)
	if err != nil {
		return disk.Counts{}, err
	}
	select {
	case <-p.answers: // discard a late reply to an abandoned request
	default:
	}
	if _, err := p.control.Write(append(order, '\n')); err != nil {
		return disk.Counts{}, fmt.Errorf("cluster: send a disk control request to %s: %w", p.name, err)
	}
	timer := time.NewTimer(answerLimit)
	defer timer.Stop()
	select {
	case a := <-p.answers:
		if a.Error != "" {
			return a.Counts, fmt.Errorf("cluster: %s rejected the disk control request %s: %s", p.name, order, a.Error)
		}
		return a.Counts, nil
	case <-p.exited:
		return disk.Counts{}, p.exitError()
	case <-timer.C:
		return disk.Counts{}, fmt.Errorf("cluster: %s did not reply to a disk control request", p.name)
	case <-ctx.Done():
		return disk.Counts{}, context.Cause(ctx)
	}
}

// waitExit waits up to limit for the child to exit, and returns its exit status and last log line. It returns "" if the
// child is still running.
func (p *process) waitExit(ctx context.Context, limit time.Duration) string {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.exited:
	case <-timer.C:
		return ""
	case <-ctx.Done():
		return ""
	}
	lines := strings.Split(strings.TrimSpace(tailOf(p.logPath, logTailBytes)), "\n")
	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprintf("%s: %s", p.state, lines[len(lines)-1])
}

// kill sends SIGKILL, which also works on a paused process, and waits for the child to exit.
func (p *process) kill() error {
	if err := p.signal(unix.SIGKILL, true); err != nil {
		return err
	}
	<-p.exited
	return nil
}

// stop sends SIGTERM and waits for the child to exit. It kills the child if that takes longer than limit.
func (p *process) stop(limit time.Duration) error {
	if err := p.signal(unix.SIGTERM, true); err != nil {
		return err
	}
	if err := p.signal(unix.SIGCONT, false); err != nil { // a paused child could not handle SIGTERM
		return err
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.exited:
	case <-timer.C:
		if err := p.kill(); err != nil {
			return err
		}
		return fmt.Errorf("cluster: %s did not exit within %s of SIGTERM and was killed%s", p.name, limit, p.tail())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != nil && !p.state.Success() {
		return fmt.Errorf("cluster: %s ended with %s%s", p.name, p.state, p.tail())
	}
	return nil
}
