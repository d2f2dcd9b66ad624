// Package ops holds the commands that run, use, inspect and repair a cluster: their flags, help and output. The
// packages below it do the work.
package ops

import (
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/spf13/cobra"
)

type app struct{ *cli.App }

// Commands returns the commands, with the most important first.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	return []*cobra.Command{newServe(a), newInit(a), newKV(shared), newStatus(a), newMembers(a), newTransfer(a), newSubscribe(a),
		newCert(a), newBackup(a), newRestore(a), newRefound(a), newWAL(a)}
}
