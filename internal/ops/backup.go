package ops

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/backup"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/userfile"
	"github.com/spf13/cobra"
)

// backupConfig holds the flags of the backup command.
type backupConfig struct {
	cli.Target
	output  string
	timeout time.Duration
}

func newBackup(a *app) *cobra.Command {
	c := &backupConfig{}
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Take a consistent copy of a running cluster",
		Long: `backup copies the state of a running cluster to a file or to standard output, without interrupting
clients. The backup contains every write that was acknowledged before it started. A quorum must be up to confirm that.

The replicas are compared first: by their states if the state machine is typed, an engine.Hasher (as the key-value
store is) or an engine.Digester, and otherwise by their results. A replica that differs from the majority is not
copied. backup warns if they cannot be compared.

The state comes from an up-to-date read replica or follower if there is one, and its checksums are verified during
the transfer. A slow backup prints its progress. If the node fails, or makes no progress for 10 seconds, backup
continues with another one. An existing file is replaced only when the new backup is complete.

Use 'paxbench restore' to create a new cluster from the backup, or 'paxbench restore --verify' to check it.`,
		Example: `  paxbench backup --targets 127.0.0.1:7001 --cluster-id 7 -o monday.backup
  paxbench backup --targets 127.0.0.1:7001 --cluster-id 7 | ssh store 'cat > monday.backup'`,
		Args: cli.NoArgs,
	}
	fs := cmd.Flags()
	cli.Add(fs, c.Settings(), setting.Table{
		{Name: "output", Short: "o", Value: &c.output, Kind: setting.File,
			Usage: "file to write the backup to (default: standard output)"},
		{Name: "timeout", Value: &c.timeout, Default: time.Hour,
			Usage: "fail if the backup is not complete by then; 0s for no limit"},
	})
	a.ConfigFlags(cmd, func() error {
		if c.output == "" && cli.IsTerminal(a.Out) {
			return cli.Usagef("a backup is binary data and cannot go to a terminal: name a file with --output, or " +
				"use a pipe")
		}
		return a.backup(c)
	})
	return cmd
}

func (a *app) backup(c *backupConfig) error {
	if c.timeout < 0 {
		return cli.Usagef("--timeout %v is negative: give a duration, as in 10m, or 0s for no limit", c.timeout)
	}
	a.Begin()
	signaled, release := cli.Interruptible()
	defer release()
	nodes, err := c.Nodes("backup")
	if err != nil {
		return err
	}
	if c.output != "" {
		if err := userfile.CheckOutput(c.output); err != nil {
			return fmt.Errorf("--output %s: %w", c.output, err)
		}
	}
	begun := time.Now()
	ctx, cancel := signaled, func() {}
	if c.timeout > 0 {
		ctx, cancel = context.WithTimeout(signaled, c.timeout)
	}
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- a.saveBackup(ctx, nodes, c.output) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		select {
		case err = <-done:
		case <-time.After(backupCleanup):
			err = errors.New("writing the output hangs")
		}
	}
	switch {
	case err == nil:
		a.Warnf("the backup contains every write acknowledged before %s", begun.UTC().Format(time.RFC3339))
	case c.timeout > 0 && time.Since(begun) >= c.timeout:
		// Check the clock instead of ctx, because a connection may time out just before ctx does.
		err = fmt.Errorf("the backup was not complete after --timeout %v: %w", c.timeout, err)
	}
	return cli.Interrupted(signaled, err)
}

// backupCleanup is how long a canceled backup may take to remove its temporary file. The limit matters because a write
// to the output cannot be canceled.
const backupCleanup = 3 * time.Second

// saveBackup writes a backup to the named file, or to standard output if the name is empty.
func (a *app) saveBackup(ctx context.Context, nodes admin.Nodes, file string) error {
	if file == "" {
		return backup.Write(ctx, nodes, a.Out, a.Warnf)
	}
	copied, w := io.Pipe()
	go func() { w.CloseWithError(backup.Write(ctx, nodes, w, a.Warnf)) }()
	err := userfile.Replace(file, copied, 0o600)
	copied.Close() // stops the backup if writing the file failed, for example on a full disk
	if unreachable, ok := errors.AsType[*admin.UnreachableError](err); ok {
		return unreachable // this error needs no further context
	}
	return err
}
