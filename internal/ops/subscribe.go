package ops

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// subscribeConfig holds the flags of the subscribe command.
type subscribeConfig struct {
	cli.Target
	node   string // the target that is being read
	group  uint32
	from   uint64
	count  uint64
	format string
}

func newSubscribe(a *app) *cobra.Command {
	c := &subscribeConfig{format: "text"}
	cmd := &cobra.Command{
		Use:   "subscribe",
		Short: "Print the commands in the log, in the order that all nodes agree on",
		Long: `subscribe prints the commands in a group's log as one node applies them, starting from any slot that the
node still has. Every node gives the same output, even across leader changes. A slow reader sets the pace, because
more commands are only requested once the previous ones are written.

Each line has the slot, the session, the sequence number and the quoted command, as text or JSON. To resume later,
pass the last slot that you received as --from, because that slot may have more commands. Use the session and sequence
number to skip the commands that you already have.`,
		Example: `  paxbench subscribe --targets 127.0.0.1:7002 --cluster-id 7
  paxbench subscribe --targets 127.0.0.1:7003 --cluster-id 7 --from 4711 --limit 100 --format json`,
		Args: cli.NoArgs,
	}
	fs := cmd.Flags()
	connection := c.Settings()
	connection[0].Usage = "node to read from, as host:port; of several, the first that " +
		"answers"
	cli.Add(fs, connection, setting.Table{
		{Name: "group", Value: &c.group, Default: 1, Usage: "group whose log to print"},
		{Name: "from", Value: &c.from, Usage: "first slot to print; 0 for the oldest that the node still has"},
		{Name: "limit", Value: &c.count, Usage: "exit after this many commands; 0 for no limit"},
		cli.Format(&c.format, ""),
	})
	a.ConfigFlags(cmd, func() error {
		if len(c.Addrs) == 0 || c.ClusterID == 0 {
			return cli.Usagef("subscribe needs --targets host:port and --cluster-id")
		}
		return a.subscribe(c)
	})
	return cmd
}

func (a *app) subscribe(c *subscribeConfig) error {
	a.Begin()
	ctx, stop, release := a.Signals("stopping", nil)
	defer release()
	signal.Reset(syscall.SIGPIPE) // like any Unix filter, exit when the reader closes the pipe
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	nodes, err := c.Nodes("subscribe")
	if err != nil {
		return err
	}
	n, err := c.dial(ctx, nodes)
	if err != nil && await.Closed(stop) {
		return cli.Exit(cli.ExitInterrupted, nil)
	} else if err != nil {
		return err
	}
	defer n.Close()
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() { c.watch(ctx, nodes, a.Warnf) })
	out := bufio.NewWriter(a.Out)
	from, left := wire.Slot(c.from), c.count
	for {
		err := c.follow(ctx, n, out, from, &left)
		err = errors.Join(err, out.Flush())
		var trimmed *client.TrimmedError
		switch {
		case await.Closed(stop):
			return cli.Exit(cli.ExitInterrupted, nil)
		case !errors.As(err, &trimmed):
			return err
		case c.from == 0 && trimmed.Asked == max(from, 1) && trimmed.Oldest > from:
			// nothing has been printed yet, so skipping ahead leaves no gap
			a.Warnf("slots before %d are only in the node's snapshot; starting at that slot", trimmed.Oldest)
			from = trimmed.Oldest
		default:
			return fmt.Errorf("%s no longer has slot %d, the oldest is %d: continue with --from %d, which skips the "+
				"slots in between; raise serve --retain-bytes to keep more",
				c.node, trimmed.Asked, trimmed.Oldest, trimmed.Oldest)
		}
	}
}

// watch pings the node, and warns when it stops answering and when it is back. Without this, the user could not tell a
// dead node from an idle log.
func (c *subscribeConfig) watch(ctx context.Context, nodes admin.Nodes, warnf func(string, ...any)) {
	for missed, next := 0, time.Now().Add(subscribePingInterval); await.Sleep(ctx, time.Until(next)) == nil; {
		next = time.Now().Add(subscribePingInterval)
		asking, cancel := await.WithIdleTimeout(ctx, subscribePingInterval)
		n, _, err := c.connect(asking, nodes, subscribePingInterval)
		if cancel(); err == nil {
			n.Close()
		}
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if missed++; missed == subscribeMissedPings {
				warnf("%s has stopped answering: %s. Output resumes when it is back", c.node, admin.Why(err))
			}
		default:
			if missed >= subscribeMissedPings {
				warnf("%s answers again", c.node)
			}
			missed = 0
		}
	}
}

// follow prints the messages from slot from onwards. It decrements *left for each one, and returns when *left reaches
// zero.
func (c *subscribeConfig) follow(ctx context.Context, n *client.Node, out *bufio.Writer, from wire.Slot,
	left *uint64) error {
	for d, err := range n.Subscribe(ctx, from) {
		if err != nil {
			return err
		}
		for _, m := range d.Messages {
			if err := c.line(out, d.Slot, &m); err != nil {
				return err
			}
			if *left--; *left == 0 {
				return nil
			}
		}
		// Flush each slot immediately. If the reader is slow this blocks, and no more slots are requested from the node
		// until it returns.
		if err := out.Flush(); err != nil {
			return err
		}
	}
	return nil
}

const (
	subscribeTimeout      = 5 * time.Second // limit for the initial handshake
	subscribePingInterval = 2 * time.Second // time between pings, and the timeout of each
	subscribeMissedPings  = 3               // consecutive failed pings before a warning; a busy node may miss one
)

// dial connects to the first target that answers, belongs to the cluster and has the group. It stores its address in c.
func (c *subscribeConfig) dial(ctx context.Context, nodes admin.Nodes) (*client.Node, error) {
	var errs []error
	for _, c.node = range nodes.Addrs {
		n, w, err := c.connect(ctx, nodes, subscribeTimeout)
		var denied *transport.DeniedError
		switch {
		case errors.As(err, &denied) && denied.Reason == transport.RejectCluster:
			err = fmt.Errorf("--cluster-id %d: the node at %s belongs to another cluster", c.ClusterID, c.node)
		case err != nil:
			err = fmt.Errorf("--targets %s: %s", c.node, admin.Why(err))
		case w.Groups > 0 && uint64(c.group) > uint64(w.Groups):
			n.Close()
			err = fmt.Errorf("--group %d: node %d has groups 1 to %d", c.group, w.Node, w.Groups)
		default:
			return n, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// connect connects to c.node, and waits at most limit for its handshake.
func (c *subscribeConfig) connect(ctx context.Context, nodes admin.Nodes,
	limit time.Duration) (n *client.Node, w client.Welcome, err error) {
	if n, err = nodes.Dial(ctx, c.node, wire.GroupID(c.group)); err != nil {
		return nil, w, err
	}
	ctx, cancel := await.WithIdleTimeout(ctx, limit)
	defer cancel()
	if w, err = n.Welcome(ctx); err != nil {
		n.Close()
	}
	return n, w, err
}

func (c *subscribeConfig) line(w *bufio.Writer, s wire.Slot, m *client.Message) error {
	if c.format == "json" {
		return cli.JSONEncoder(w).Encode(struct {
			Slot wire.Slot `json:"slot"`
			*client.Message
		}{s, m})
	}
	_, err := fmt.Fprintf(w, "%d %d %d %s\n", s, m.Session, m.Seq, strconv.Quote(string(m.Command)))
	return err
}
