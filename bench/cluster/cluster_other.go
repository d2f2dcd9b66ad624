//go:build !linux || portable

package cluster

import "github.com/paxbench/paxbench/bench/internal/host"

// ErrNeedsLinux is returned on other systems for the faults and hosts that need Linux.
var ErrNeedsLinux = host.ErrNeedsLinux
