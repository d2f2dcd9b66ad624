package commands

import (
	"context"
	"io"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/spf13/cobra"
)

// newChild returns a hidden command that benchmark runs and machine probes start as a helper process. The helper reads
// its configuration from standard input. It has no settings, handles its own signals, and says nothing about the
// environment, which on another host is not the user's.
func newChild(a *app, name string, work func(context.Context, io.Reader, io.Writer) error) *cobra.Command {
	return &cobra.Command{Use: name, Hidden: true, Args: cli.NoArgs, PersistentPreRun: func(*cobra.Command,
		[]string) {
	},
		RunE: func(*cobra.Command, []string) error {
			a.Begin()
			return work(context.Background(), a.In, a.Out)
		}}
}
