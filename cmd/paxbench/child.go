package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"
)

// newChild returns a hidden command that benchmark runs and machine probes start as a helper process. The helper reads
// its configuration from standard input.
func newChild(a *app, name string, work func(context.Context, io.Reader, io.Writer) error) *cobra.Command {
	return &cobra.Command{Use: name, Hidden: true, Args: noArgs, RunE: func(*cobra.Command, []string) error {
		a.begin()
		return work(context.Background(), a.in, a.out)
	}}
}
