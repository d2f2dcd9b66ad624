package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/kvhttp"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// kvCommand holds the flags and arguments of a subcommand of kv.
type kvCommand struct {
	*app
	targets   []string
	clusterID uint64
	tls       string
	timeout   time.Duration
	format    string
	id        string // the idempotency key
	absent    bool
	from      string
	limit     uint64

	args []string
	kv   *kvclient.Client
}

func newKV(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "kv",
		Short: "Read and write the keys of a running cluster",
		Long: `kv reads and writes the key-value store that serve runs. Reads are linearizable, and each write is executed
exactly once. Set PAXBENCH_TARGETS and PAXBENCH_CLUSTER_ID to avoid repeating those flags.

The exit code is 9 if get or delete finds no value, or if cas finds another value than expected.`,
		Example: `  paxbench kv put colour green --targets 127.0.0.1:7001 --cluster-id 7
  paxbench kv get colour --targets 127.0.0.1:7001 --cluster-id 7`,
		Args: noSuchCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	add := func(use, short, long, example string, least, most int, run func(*kvCommand, context.Context) error) {
		c := &kvCommand{app: a, format: "text"}
		cmd := &cobra.Command{Use: use, Short: short, Long: long,
			Example: "  paxbench kv " + example + " --targets 127.0.0.1:7001 --cluster-id 7"}
		cmd.Args = func(_ *cobra.Command, args []string) error {
			if c.args = args; len(args) < least || len(args) > most {
				return usagef("kv %s: got %d arguments", use, len(args))
			}
			return nil
		}
		c.flags(cmd)
		configFlags(cmd, a, func() error { return c.run(cmd.Name(), run) })
		root.AddCommand(cmd)
	}
	add("put KEY [VALUE]", "Set the value of a key",
		"put sets the value of a key, and prints its new version. Without VALUE, it reads the value from standard input.",
		"put colour green", 1, 2, (*kvCommand).put)
	add("get KEY", "Print the value of a key",
		"get prints the value of a key. Unless the output is a terminal, it writes the exact bytes and no newline.",
		"get colour", 1, 1, (*kvCommand).get)
	add("delete KEY", "Remove the value of a key",
		"delete removes the value of a key, and prints its new version.", "delete colour", 1, 1, (*kvCommand).delete)
	add("cas KEY [OLD] NEW", "Set a key if it has the expected value",
		"cas sets a key to NEW if its value is OLD, and prints its new version. With --absent, leave out OLD.",
		"cas colour green blue", 2, 3, (*kvCommand).cas)
	add("scan [PREFIX]", "List keys in order",
		"scan prints the keys that start with PREFIX in key order, each with its version and value.",
		"scan col --limit 10", 0, 1, (*kvCommand).scan)
	add("watch [PREFIX]", "Print keys, and then their changes",
		`watch prints the keys that start with PREFIX like scan, and then prints a key again whenever it changes. A key that
changes quickly may skip versions, but its last state is always printed.`,
		"watch col --limit 1", 0, 1, (*kvCommand).watch)
	add("compact", "Free the space of deleted keys",
		`compact purges the deleted keys in short steps, and prints their number. Keys that are created afterwards start above
every purged version, so a version no longer counts a key's writes.`, "compact", 0, 0, (*kvCommand).compact)
	return root
}

func (c *kvCommand) flags(cmd *cobra.Command) {
	fs, name := cmd.Flags(), cmd.Name()
	clusterFlags(fs, &c.targets, &c.clusterID, &c.tls)
	if name == "cas" {
		fs.BoolVar(&c.absent, "absent", false, "expect the key to have no value")
	}
	if name == "scan" {
		fs.StringVar(&c.from, "from-key", "", "first `key` to print")
	}
	switch name {
	case "scan", "watch":
		fs.Uint64Var(&c.limit, "limit", 0, "exit after this many lines; 0 for no limit")
	case "put", "delete", "cas":
		fs.StringVar(&c.id, "idempotency-key", "",
			"unique `name` for this write; repeating the command with it does not execute the write again")
	}
	fs.DurationVar(&c.timeout, "timeout", 10*time.Second, "how long to wait for each answer of the cluster")
	fs.Var(&choice{value: &c.format, choices: []string{"text", "json"}}, "format", "output format")
}

func (c *kvCommand) run(name string, op func(*kvCommand, context.Context) error) error {
	if name == "cas" && c.absent != (len(c.args) == 2) {
		return usagef("kv cas needs KEY OLD NEW, or --absent KEY NEW")
	}
	if c.timeout <= 0 {
		return usagef("--timeout %s: it must be above 0s", c.timeout)
	}
	nodes, err := targetNodes("kv "+name, c.targets, c.clusterID, c.tls)
	if err != nil {
		return err
	}
	c.begin()
	if name == "put" && len(c.args) == 1 { // read before catching signals, so that Ctrl-C ends the wait for input
		value, err := io.ReadAll(io.LimitReader(c.in, wire.CommandBytesMax+1))
		if err != nil {
			return fmt.Errorf("standard input: %w", err)
		}
		c.args = append(c.args, string(value))
	}
	ctx, release := interruptible()
	defer release()
	signal.Reset(syscall.SIGPIPE) // like any Unix filter, exit when the reader closes the pipe
	kv, err := kvclient.Dial(ctx, client.Config{Cluster: nodes.Cluster, Addrs: nodes.Addrs, TLS: nodes.TLS,
		Timeout: c.timeout})
	if err != nil {
		return interrupted(ctx, err)
	}
	defer kv.Close()
	c.kv = kv.Once(c.id)
	switch err := op(c, ctx); {
	case errors.Is(err, kvclient.ErrNotFound), errors.Is(err, kvclient.ErrMismatch):
		return &codeError{exitNoMatch, fmt.Errorf("%w: %s", err, word(c.args[0]))}
	case errors.Is(err, client.ErrUnknown) && name != "compact":
		return interrupted(ctx, fmt.Errorf("%w\n  the write may have been executed; it is safe to repeat only if it had "+
			"an --idempotency-key", err))
	default:
		return interrupted(ctx, err)
	}
}

func (c *kvCommand) put(ctx context.Context) error {
	return c.printVersion(c.kv.Put(ctx, c.args[0], []byte(c.args[1])))
}

func (c *kvCommand) delete(ctx context.Context) error {
	return c.printVersion(c.kv.Delete(ctx, c.args[0]))
}

func (c *kvCommand) cas(ctx context.Context) error {
	var old []byte
	if !c.absent {
		old = append([]byte{}, c.args[1]...)
	}
	return c.printVersion(c.kv.CompareAndSwap(ctx, c.args[0], old, []byte(c.args[len(c.args)-1])))
}

func (c *kvCommand) compact(ctx context.Context) error {
	purged, err := c.kv.Compact(ctx)
	switch {
	case err != nil:
		err = fmt.Errorf("kv compact stopped after %d keys, and is safe to repeat: %w", purged, err)
	case c.format == "json":
		err = jsonEncoder(c.out).Encode(map[string]uint64{"purged": purged})
	default:
		_, err = fmt.Fprintln(c.out, "deleted keys purged:", purged)
	}
	return err
}

func (c *kvCommand) printVersion(version uint64, err error) error {
	switch {
	case err != nil:
	case c.format == "json":
		err = jsonEncoder(c.out).Encode(kvhttp.Entry{Version: version})
	default:
		_, err = fmt.Fprintln(c.out, "version", version)
	}
	return err
}

func (c *kvCommand) get(ctx context.Context) error {
	e, err := c.kv.Get(ctx, c.args[0])
	switch {
	case err != nil:
	case c.format == "json":
		err = jsonEncoder(c.out).Encode(kvhttp.EntryOf(e))
	case isTerminal(c.out):
		_, err = fmt.Fprintln(c.stdout(), string(e.Value))
	default:
		_, err = c.out.Write(e.Value)
	}
	return err
}

func (c *kvCommand) prefix() string { return strings.Join(c.args, "") }

func (c *kvCommand) scan(ctx context.Context) error {
	out := bufio.NewWriter(c.out)
	return errors.Join(c.list(out, c.kv.Scan(ctx, c.prefix(), c.from)), out.Flush())
}

func (c *kvCommand) watch(ctx context.Context) error {
	return c.list(c.out, c.kv.Watch(ctx, c.prefix()))
}

func (c *kvCommand) list(out io.Writer, entries func(func(kvclient.Entry, error) bool)) error {
	lines := uint64(0)
	for e, err := range entries {
		switch {
		case err != nil:
		case c.format == "json":
			err = jsonEncoder(out).Encode(kvhttp.EntryOf(e))
		case e.Deleted:
			_, err = fmt.Fprintln(out, word(e.Key), e.Version, "(deleted)")
		default:
			_, err = fmt.Fprintln(out, word(e.Key), e.Version, word(string(e.Value)))
		}
		if lines++; err != nil || lines == c.limit {
			return err
		}
	}
	return nil
}

// word returns s, in quotes unless it is a single printable word.
func word(s string) string {
	special := func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(` "(`, r) }
	if s == "" || !utf8.ValidString(s) || strings.ContainsFunc(s, special) {
		return strconv.Quote(s)
	}
	return s
}
