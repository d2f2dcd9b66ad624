package launch

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/ops/admin"
)

// answerLimit is how long a node may take to reply to a disk control request. It is generous because a machine can
// stall for seconds.
const answerLimit = 20 * time.Second

// Process is one run of `paxbench serve`, or of a program that speaks the same protocol on its standard streams.
type Process struct {
	*host.Daemon
	Ready    admin.Ready
	answers  chan faultdisk.Answer
	syncTime time.Duration // a part of all disk conditions
}

// StartProcess starts a process and waits for its Ready line. If the process exits first, the error includes the end
// of its log.
func StartProcess(ctx context.Context, h host.Host, name string, c host.Command, failed func(error)) (*Process, error) {
	d, err := host.StartDaemon(ctx, h, name, c, failed)
	if err != nil {
		return nil, err
	}
	p, ready := &Process{Daemon: d, answers: make(chan faultdisk.Answer, 1)}, make(chan admin.Ready, 1)
	go p.readOutput(ready)
	select {
	case p.Ready = <-ready:
		return p, nil
	case <-p.Exited():
		err = p.ExitError()
	case <-time.After(readyLimit):
		err = fmt.Errorf("cluster: %s is not ready after %s%s", p.Name(), readyLimit, p.Tail())
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	p.Kill()
	return nil, err
}

func (p *Process) readOutput(ready chan<- admin.Ready) {
	out := p.Out()
	defer out.Close()
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		var r admin.Ready
		if json.Unmarshal(lines.Bytes(), &r) == nil && r.Ready {
			await.Offer(ready, r) // ignore a duplicate Ready line
		}
		var a faultdisk.Answer
		if json.Unmarshal(lines.Bytes(), &a) == nil && a.Disk != nil {
			await.Offer(p.answers, a) // drop an unsolicited reply
		}
	}
	io.Copy(io.Discard, out) // keep draining after an overlong line, or the child would block on a full pipe
}

// setDisk implements runner.setDisk. The member's lock serializes calls.
func (p *Process) setDisk(ctx context.Context, c faultdisk.Conditions, mayEnd bool) (faultdisk.Counts, error) {
	p.ExpectExit(mayEnd)
	c.SyncTime = p.syncTime
	order, err := json.Marshal(c)
	if err != nil {
		return faultdisk.Counts{}, err
	}
	select {
	case <-p.answers: // discard a late reply to an abandoned request
	default:
	}
	if _, err := p.In().Write(append(order, '\n')); err != nil {
		return faultdisk.Counts{}, fmt.Errorf("cluster: send a disk control request to %s: %w", p.Name(), err)
	}
	select {
	case a := <-p.answers:
		if a.Error != "" {
			return a.Counts, fmt.Errorf("cluster: %s rejected the disk control request %s: %s", p.Name(), order, a.Error)
		}
		if a.Disk.SyncTime != c.SyncTime {
			return a.Counts, fmt.Errorf("cluster: the build of %s does not know --sync-time; use a newer one", p.Name())
		}
		return a.Counts, nil
	case <-p.Exited():
		return faultdisk.Counts{}, p.ExitError()
	case <-time.After(answerLimit):
		return faultdisk.Counts{}, fmt.Errorf("cluster: %s did not reply to a disk control request", p.Name())
	case <-ctx.Done():
		return faultdisk.Counts{}, context.Cause(ctx)
	}
}

func (p *Process) exited(ctx context.Context, limit time.Duration) string {
	select {
	case <-p.Exited():
		return p.LastWords()
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return ""
}

func (p *Process) stop(limit time.Duration) error {
	exit, err := p.Stop(limit)
	if err == nil && !exit.Success {
		return fmt.Errorf("cluster: %s ended with %s%s", p.Name(), p.ExitText(), p.Tail())
	}
	return err
}
