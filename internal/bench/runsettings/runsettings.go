// Package runsettings lets the command read the table of a run's settings. Package bench declares that table, and cannot
// export it, because its type is internal.
package runsettings

import (
	"github.com/paxbench/paxbench/internal/base/setting"
)

// Of returns the settings of a *bench.Config. Package bench sets it when it is initialized.
var Of func(config any) setting.Table

// KnownSystems lists the values of --system that need no adapter program from the user.
var KnownSystems = []string{"paxbench", "etcd", "nats", "zookeeper"}
