package ops

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/kvhttp"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/userfile"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// This file holds the commands that read and write the keys of a running cluster.

// kvCommand holds the flags and arguments of a subcommand of kv.
type kvCommand struct {
	*cli.App
	cli.Target
	timeout   time.Duration
	format    string
	id        string // the idempotency key
	from      string
	limit     uint64
	options   kvclient.PutOptions
	byPrefix  bool
	position  string
	positions bool
	wait      time.Duration
	noWait    bool

	args []string
	kv   *kvclient.Client
}

// newKV returns the command kv.
func newKV(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "kv",
		Short: "Read and write the keys of a running cluster",
		Long: `kv reads and writes the key-value store that serve runs. Reads are linearizable, and each write is executed
exactly once. Set PAXBENCH_TARGETS and PAXBENCH_CLUSTER_ID to avoid repeating those flags.

The exit code is 9 if get or delete finds no value, if a condition does not hold, or if a lock is lost or not
obtained in time.`,
		Example: `  paxbench kv put colour green --targets 127.0.0.1:7001 --cluster-id 7
  paxbench kv get colour --targets 127.0.0.1:7001 --cluster-id 7`,
		Args: cli.NoSuchCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	add := func(use, short, long, example string, least, most int, run func(*kvCommand, context.Context) error) {
		c := &kvCommand{App: a, format: "text"}
		cmd := &cobra.Command{Use: use, Short: short, Long: long,
			Example: "  paxbench kv " + example + " --targets 127.0.0.1:7001 --cluster-id 7"}
		cmd.Args = func(_ *cobra.Command, args []string) error {
			if c.args = args; len(args) < least || len(args) > most {
				return cli.Usagef("kv %s: got %d arguments", use, len(args))
			}
			return nil
		}
		if cmd.Name() == "lock" {
			cmd.Example += " nightly -- echo working"
		}
		c.flags(cmd)
		a.ConfigFlags(cmd, func() error { return c.run(cmd, run) })
		root.AddCommand(cmd)
	}
	add("put KEY [VALUE]", "Set the value of a key",
		"put sets the value of a key, and prints its new version. Without VALUE, it reads the value from standard "+
			"input, which must not be empty.",
		"put colour green", 1, 2, (*kvCommand).put)
	add("get KEY", "Print the value of a key",
		"get prints the value of a key. Unless the output is a terminal, it writes the exact bytes and no newline.",
		"get colour", 1, 1, (*kvCommand).get)
	add("delete KEY", "Remove the value of a key",
		"delete removes the value of a key, and prints its new version.", "delete colour", 1, 1, (*kvCommand).delete)
	add("cas KEY [OLD] NEW", "Set a key if it has the expected value",
		"cas sets a key to NEW if its value is OLD, and prints its new version. With --absent, leave out OLD.",
		"cas colour green blue", 2, 3, (*kvCommand).cas)
	add("txn [JSON]", "Execute a transaction",
		`txn executes the operations in "then" if every condition in "if" holds, and those in "else" otherwise, all at one
moment. It prints each operation's result. Without JSON, it reads the transaction from standard input.

A condition has a "key" and one of "version", "value" and "exists". An operation has an "op", which is get, put or
delete, and a "key". A put also has a "value", and may have a "ttl".`,
		`txn '{"then":[{"op":"get","key":"colour"}]}'`, 0, 1, (*kvCommand).txn)
	add("lock NAME -- COMMAND [ARGUMENT...]", "Run a command while holding a lock", lockHelp,
		"lock --ttl 10s", 2, math.MaxInt, (*kvCommand).lock)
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

// flags adds the flags of a subcommand. Some are FlagOnly, because in the environment they would make every plain write
// of a script expire, fail or delete more.
func (c *kvCommand) flags(cmd *cobra.Command) {
	own := map[string]string{"put": "absent if-version ttl idempotency-key",
		"delete": "if-version prefix idempotency-key",
		"cas":    "absent idempotency-key", "txn": "idempotency-key", "scan": "from-key limit",
		"watch": "positions from-position limit", "lock": "ttl wait no-wait"}[cmd.Name()]
	ttl := setting.Setting{Name: "ttl", Value: &c.options.TTL, FlagOnly: true,
		Usage: "delete the key after this time, unless it is written again"}
	shared := "targets cluster-id tls timeout format"
	if cmd.Name() == "lock" {
		ttl.Default, ttl.Usage = 10*time.Second, "how long the lock outlives a holder that fails"
		shared = strings.TrimSuffix(shared, " format")
	}
	cli.Common(cmd, own+" "+shared)
	cli.Add(cmd.Flags(), slices.Concat(setting.In("Request", setting.Table{
		{Name: "absent", Value: &c.options.IfAbsent, Usage: "expect the key to have no value"},
		{Name: "if-version", Value: &c.options.Version, FlagOnly: true,
			Usage: "expect the key to have this `version`"},
		ttl,
		{Name: "wait", Value: &c.wait, Usage: "how long to wait for the lock; 0 for no limit"},
		{Name: "no-wait", Value: &c.noWait, FlagOnly: true, Usage: "exit with 9 if the lock is taken, instead of waiting"},
		{Name: "prefix", Value: &c.byPrefix, FlagOnly: true, Usage: "delete every key that starts with KEY, in steps"},
		{Name: "idempotency-key", Value: &c.id,
			Usage: "unique `name` for this write; repeating the command with it does not execute the write again"},
		{Name: "from-key", Value: &c.from, Usage: "first `key` to print"},
		{Name: "positions", Value: &c.positions,
			Usage: "also print positions; the first marks the end of the listing"},
		{Name: "from-position", Value: &c.position, Usage: "print only what has changed since this `position`"},
		{Name: "limit", Value: &c.limit, Usage: "exit after this many lines; 0 for no limit"},
	}), c.Settings(), setting.Table{
		{Name: "timeout", Value: &c.timeout, Default: 10 * time.Second, Section: cli.Connection,
			Usage: "how long to wait for each answer of the cluster"},
		cli.Format(&c.format, ""),
	}).Only(own+" "+shared))
}

// check rejects flags and arguments that don't fit together.
func (c *kvCommand) check(cmd *cobra.Command) error {
	given, name := cmd.Flags().Changed, cmd.Name()
	switch c.options.IfVersion = given("if-version"); {
	case name == "cas" && c.options.IfAbsent != (len(c.args) == 2):
		return cli.Usagef("kv cas needs KEY OLD NEW, or --absent KEY NEW")
	case name == "lock" && cmd.ArgsLenAtDash() != 1:
		return cli.Usagef("kv lock needs NAME -- COMMAND")
	case name == "lock" && (c.options.TTL < kvclient.LockTTLMin || c.wait < 0):
		return cli.Usagef("--ttl must be at least %s, and --wait must not be negative", kvclient.LockTTLMin)
	case c.noWait && given("wait"):
		return cli.Usagef("--no-wait cannot be combined with --wait")
	case given("ttl") && c.options.TTL <= 0:
		return cli.Usagef("--ttl %s: it must be above 0s; leave it out for a key that does not expire", c.options.TTL)
	case given("idempotency-key") && c.id == "":
		return cli.Usagef("--idempotency-key is empty: give a unique name, such as a UUID, or leave it out")
	case c.byPrefix && (c.args[0] == "" || c.options.IfVersion):
		return cli.Usagef("--prefix needs a KEY that is not empty, and cannot be combined with --if-version")
	case c.timeout <= 0:
		return cli.Usagef("--timeout %s: it must be above 0s", c.timeout)
	}
	return nil
}

// readInput takes the last argument of put or txn from standard input, if it was left out.
func (c *kvCommand) readInput(name string) error {
	var input []byte
	var err error
	switch {
	case name == "put" && len(c.args) == 1:
		input, err = io.ReadAll(io.LimitReader(c.In, wire.CommandBytesMax+1))
		if err == nil && len(input) == 0 { // the command before the pipe has probably failed
			return cli.Usagef(`nothing was written: kv put got no VALUE, and standard input is empty; to store an empty ` +
				`value, give "" as VALUE`)
		}
	case name == "txn" && len(c.args) == 0:
		input, err = userfile.ReadText(c.In)
	default:
		return nil
	}
	if err != nil {
		return fmt.Errorf("nothing was written: standard input: %w", err)
	}
	c.args = append(c.args, string(input))
	return nil
}

func (c *kvCommand) run(cmd *cobra.Command, op func(*kvCommand, context.Context) error) error {
	if err := c.check(cmd); err != nil {
		return err
	}
	name := cmd.Name()
	nodes, err := c.Nodes("kv " + name)
	if err != nil {
		return err
	}
	c.Begin()
	if err := c.readInput(name); err != nil { // before catching signals, so that Ctrl-C ends the wait for input
		return err
	}
	ctx, release := cli.Interruptible()
	defer release()
	signal.Reset(syscall.SIGPIPE) // like any Unix filter, exit when the reader closes the pipe
	kv, err := kvclient.Dial(ctx, client.Config{Cluster: nodes.Cluster, Addrs: nodes.Addrs, TLS: nodes.TLS,
		Timeout: c.timeout})
	if err != nil {
		return cli.Interrupted(ctx, err)
	}
	defer kv.Close()
	if c.kv = kv; c.id != "" {
		c.kv = kv.Once(c.id)
	}
	switch err := op(c, ctx); {
	case errors.As(err, new(*cli.CodeError)):
		return err
	case errors.Is(err, kvclient.ErrTxn), errors.Is(err, kvclient.ErrPosition):
		return cli.Exit(cli.ExitUsage, err)
	case errors.Is(err, kvclient.ErrNotFound), errors.Is(err, kvclient.ErrMismatch):
		return cli.Exit(cli.ExitNoMatch, fmt.Errorf("%w: %s", err, word(c.args[0])))
	case errors.Is(err, client.ErrUnknown) && name != "compact" && name != "lock":
		return cli.Interrupted(ctx, fmt.Errorf("%w\n  the write may have been executed; it is safe to repeat only if "+
			"it had an --idempotency-key", err))
	default:
		return cli.Interrupted(ctx, err)
	}
}

func (c *kvCommand) put(ctx context.Context) error {
	return c.printVersion(c.kv.PutWith(ctx, c.args[0], []byte(c.args[1]), c.options))
}

func (c *kvCommand) delete(ctx context.Context) error {
	if c.options.IfVersion {
		return c.printVersion(c.kv.DeleteIf(ctx, c.args[0], c.options.Version))
	} else if !c.byPrefix {
		return c.printVersion(c.kv.Delete(ctx, c.args[0]))
	}
	n, err := c.kv.DeletePrefix(ctx, c.args[0])
	if err != nil {
		return err
	}
	return c.print(kvhttp.DeletedKeys{Keys: n}, "keys deleted:", n)
}

func (c *kvCommand) txn(ctx context.Context) error {
	t, _, err := kvhttp.DecodeTxn([]byte(c.args[0]))
	if err != nil {
		return err
	}
	r, err := c.kv.Txn(ctx, t)
	if err != nil {
		return err
	}
	text := map[bool]string{true: "succeeded", false: "a condition does not hold"}[r.Succeeded]
	for _, op := range r.Results {
		if text += fmt.Sprint("\n", word(op.Key), " ", op.Version); op.Err != nil {
			text += fmt.Sprintf(" (%v)", op.Err)
		} else if op.Value != nil {
			text += " " + word(string(op.Value))
		}
	}
	if err := c.print(kvhttp.TxnResultOf(r), text); err != nil || r.Succeeded {
		return err
	}
	return cli.Exit(cli.ExitNoMatch, nil)
}

func (c *kvCommand) cas(ctx context.Context) error {
	var old []byte
	if !c.options.IfAbsent {
		old = append([]byte{}, c.args[1]...)
	}
	return c.printVersion(c.kv.CompareAndSwap(ctx, c.args[0], old, []byte(c.args[len(c.args)-1])))
}

func (c *kvCommand) compact(ctx context.Context) error {
	purged, err := c.kv.Compact(ctx)
	if err != nil {
		return fmt.Errorf("kv compact stopped after %d keys, and is safe to repeat: %w", purged, err)
	}
	return c.print(map[string]uint64{"purged": purged}, "deleted keys purged:", purged)
}

// print prints an answer as JSON, or as a line of text.
func (c *kvCommand) print(json any, text ...any) error {
	if c.format == "json" {
		return cli.JSONEncoder(c.Out).Encode(json)
	}
	_, err := fmt.Fprintln(c.Out, text...)
	return err
}

// printVersion prints the version after a write. After a mismatch, the error has it instead.
func (c *kvCommand) printVersion(version uint64, err error) error {
	if errors.Is(err, kvclient.ErrMismatch) {
		return cli.Exit(cli.ExitNoMatch, fmt.Errorf("%w: %s has version %d", err, word(c.args[0]), version))
	} else if err != nil {
		return err
	}
	return c.print(kvhttp.Entry{Version: version}, "version", version)
}

func (c *kvCommand) get(ctx context.Context) error {
	e, err := c.kv.Get(ctx, c.args[0])
	switch {
	case err != nil:
	case c.format == "json":
		err = cli.JSONEncoder(c.Out).Encode(kvhttp.EntryOf(e))
	case cli.IsTerminal(c.Out):
		_, err = fmt.Fprintln(c.Stdout(), string(e.Value))
	default:
		_, err = c.Out.Write(e.Value)
	}
	return err
}

func (c *kvCommand) prefix() string { return strings.Join(c.args, "") }

func (c *kvCommand) scan(ctx context.Context) error {
	out := bufio.NewWriter(c.Out)
	return errors.Join(c.list(out, c.kv.Scan(ctx, c.prefix(), c.from)), out.Flush())
}

func (c *kvCommand) watch(ctx context.Context) error {
	if !c.positions && c.position == "" {
		return c.list(c.Out, c.kv.Watch(ctx, c.prefix()))
	}
	return c.list(c.Out, func(yield func(kvclient.Entry, error) bool) {
		for e, err := range c.kv.WatchFrom(ctx, c.prefix(), c.position) {
			if e.Position != "" && c.positions {
				err = c.print(kvhttp.Position{Position: e.Position}, "(position)", e.Position)
			}
			if (e.Position == "" || err != nil) && !yield(e.Entry, err) {
				return
			}
		}
	})
}

func (c *kvCommand) list(out io.Writer, entries func(func(kvclient.Entry, error) bool)) error {
	lines := uint64(0)
	for e, err := range entries {
		switch {
		case err != nil:
		case c.format == "json":
			err = cli.JSONEncoder(out).Encode(kvhttp.EntryOf(e))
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
