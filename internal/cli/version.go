package cli

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"

	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/spf13/cobra"
)

func newVersion(a *App) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, the commit and the Go release",
		Args:  NoArgs,
		RunE: func(*cobra.Command, []string) error {
			a.Begin()
			_, err := fmt.Fprintln(a.Stdout(), VersionLine(machine.BuildVersion()))
			return err
		},
	}
}

// VersionLine returns the output of the version command. version and commit are empty if unknown.
func VersionLine(version, commit string, modified bool) string {
	parts := []string{"paxbench"}
	switch {
	case version != "" && !strings.HasSuffix(version, commit):
		parts = append(parts, version, commit)
	default:
		parts = append(parts, cmp.Or(version, commit, "unknown commit"))
	}
	if modified {
		parts = append(parts, "(modified)")
	}
	if plant.Chosen() != plant.None {
		parts = append(parts, fmt.Sprintf("(planted: %s)", plant.Chosen()))
	}
	return strings.Join(append(parts, runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH), " ")
}
