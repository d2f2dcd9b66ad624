//go:build !linux

package cluster

import "github.com/paxbench/paxbench/bench/internal/host"

// ErrNeedsLinux is returned by attempts to start a cluster on other systems.
var ErrNeedsLinux = host.ErrNeedsLinux
