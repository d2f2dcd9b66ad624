package ops

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/cli"
)

const lockHelp = `lock waits for the lock NAME, runs COMMAND, and releases the lock. It exits with the command's exit code.
Waiters are served in order.

If the lock cannot be renewed, the command and its children get SIGTERM and then SIGKILL before the lock expires. The
exit code is then 9, as it is when --wait has passed. A paused machine cannot stop the command in time. So the command
gets a fencing token in the variable LOCK_TOKEN, which is higher for each holder: let the resource that the lock
protects refuse a lower token than it has seen. To write to the store only while the lock is held, use a transaction
with the condition that the key NAME has the value of the variable LOCK_OWNER.`

func (c *kvCommand) lock(ctx context.Context) error {
	name, cmd := c.args[0], exec.Command(c.args[1], c.args[2:]...)
	if cmd.Err != nil {
		return cmd.Err
	}
	waiting := ctx
	if c.wait > 0 {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, c.wait)
		defer cancel()
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	take := c.kv.Lock
	if c.noWait {
		take = c.kv.TryLock
	}
	l, err := take(waiting, name, c.options.TTL)
	if errors.Is(err, kvclient.ErrLocked) {
		return cli.Exit(cli.ExitNoMatch, fmt.Errorf("%w: %s", err, word(name)))
	} else if errors.Is(err, client.ErrUnknown) && waiting.Err() != nil {
		c.Warnf("the lock %s may stay taken for up to %s, because the cluster does not answer", word(name), c.options.TTL)
	}
	if err != nil && ctx.Err() == nil && waiting.Err() != nil {
		return cli.Exit(cli.ExitNoMatch, fmt.Errorf("the lock %s was not obtained within --wait %s", word(name),
			c.wait))
	} else if err != nil {
		return err
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.In, c.Out, c.Err
	cmd.Env = append(os.Environ(), fmt.Sprint("LOCK_TOKEN=", l.Token), "LOCK_OWNER="+string(l.Guard().Value))
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) { // as under nohup
			signal.Notify(signals, s)
		}
	}
	ran := runLocked(l.Context(), cmd, hasTerminal(), signals, kvclient.LockGrace(c.options.TTL)/2, c.Warnf)

	ctx, cancel := context.WithTimeout(context.Background(), min(c.timeout, c.options.TTL))
	defer cancel()
	if err := l.Unlock(ctx); errors.Is(err, kvclient.ErrLockLost) {
		return cli.Exit(cli.ExitNoMatch, fmt.Errorf("%s: %w", word(name), err))
	} else if err != nil {
		c.Warnf("the lock %s stays taken for up to %s: %v", word(name), c.options.TTL, err)
	}
	exit, ok := errors.AsType[*exec.ExitError](ran)
	if !ok {
		return ran
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return cli.Exit(128+int(status.Signal()), nil)
	}
	return cli.Exit(exit.ExitCode(), nil)
}
