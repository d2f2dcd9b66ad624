// Package host decides where a run's processes and files live: on this machine, in network namespaces on it, or on
// machines reached with ssh. It knows nothing about the system under test.
package host

import (
	"context"
	"io"
	"syscall"

	"github.com/paxbench/paxbench/internal/child"
)

// Host is one machine, or one network namespace. It is safe for concurrent use. Paths are paths on the host.
type Host interface {
	// Name identifies the host in messages.
	Name() string
	// Direct reports whether this process shares the host's files and network, so that it needs no agent.
	Direct() bool
	// Dir returns the run's directory on the host, for logs and other files.
	Dir() string

	// Install makes a file or directory of this machine available on the host, and returns its path there. It copies
	// each path at most once, and refuses a program that was built for another architecture.
	Install(ctx context.Context, local string) (string, error)
	// WriteFile creates a private file, and its parent directories.
	WriteFile(ctx context.Context, path string, data []byte) error
	// Open reads a file. If tail is positive, it reads only the last tail bytes.
	Open(ctx context.Context, path string, tail int64) (io.ReadCloser, error)
	// Size returns the number of bytes in the files under a directory.
	Size(ctx context.Context, dir string) (int64, error)

	// ReservePort returns an address, IP:port, at which a process on the host can listen and other hosts can reach
	// it. The port stays reserved across restarts of the process, until the site is closed.
	ReservePort(ctx context.Context) (string, error)
	// Forward returns an address through which this process reaches addr as the host would. It is meant for status
	// queries and audits, never for load. The host closes a connection if it cannot connect to addr.
	Forward(ctx context.Context, addr string) (string, error)

	// Start starts a process that cannot outlive this one.
	Start(ctx context.Context, c Command) (Process, error)
}

// Command describes a process to start.
type Command struct {
	Path string   // the program; a name without a slash is looked up in the host's PATH
	Args []string // the arguments, starting with the program's name
	Env  []string // added to the host's environment, from which the PAXBENCH_ variables are removed
	Dir  string   // the working directory, or "" for the host's
	// CleanEnv reduces the host's environment to what child.CleanEnv keeps.
	CleanEnv bool
	// Log is the file to which standard error is appended. If it is empty, it goes to this process's standard error.
	Log string
	// LogOutput appends standard output to Log too. Process.Out must not be used then.
	LogOutput bool
	// Node is the number of the node's Place, from 1, or 0 if the process is not a node of the system under test.
	// Site.DelaySyncs and Site.LimitCPU apply to nodes.
	Node int

	Scope  child.Scope // the default includes the process's own children
	Spaces spaces      // the new namespaces of an agent
}

// Process is a running process.
type Process interface {
	// In returns the process's standard input.
	In() io.WriteCloser
	// Out returns the process's standard output. It stays readable after the exit, and the caller must close it.
	Out() io.ReadCloser
	// PID returns the process ID on its host.
	PID() int
	// Signal sends a signal to the processes in Command.Scope. It returns nil if the process has already exited.
	Signal(sig syscall.Signal) error
	// Exited returns a channel that is closed when the process has exited or its host is lost.
	Exited() <-chan struct{}
	// Exit describes the end of the process. It is valid once Exited is closed.
	Exit() Exit
}

// Exit describes how a process ended.
type Exit = child.Exit

// SelfBinary is the path of the running program.
const SelfBinary = child.SelfBinary

// Volume is a file system that the run created for one node's data.
type Volume interface {
	// PowerOff discards everything that has not reached the device, and fails all further I/O.
	PowerOff(ctx context.Context) error
	// Remount recovers the file system after PowerOff. The node's process must have exited.
	Remount(ctx context.Context) error
	// Freeze blocks all writes until Thaw.
	Freeze(ctx context.Context) error
	Thaw(ctx context.Context) error
}
