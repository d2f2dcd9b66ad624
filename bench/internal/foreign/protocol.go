package foreign

import (
	"io"
	"time"

	"github.com/paxbench/paxbench/bench/system"
)

// The benchmark starts an adapter program with the arguments Argument and a role.
//
// In the control role, the program prints greeting and then serves the methods of Control with package net/rpc, on its
// standard input and output. In the generator role, it runs runner.Generate with a generatorSpec.
const (
	Argument      = "paxbench-adapter"
	controlRole   = "control"
	generatorRole = "generate"

	greetingPrefix = "paxbench adapter protocol "
	// protocolVersion must change whenever the two programs could misunderstand each other. It covers this file,
	// findings, and everything that runner.Generate exchanges, including load.Config and load.Share.
	protocolVersion = "2"
	greeting        = greetingPrefix + protocolVersion + "\n"

	// refusedPrefix starts the text of an error that matches system.ErrRefused, because package rpc sends only the text.
	refusedPrefix = "refused\x00"
)

// Question holds the arguments of all methods of Control.
type Question struct {
	System  string
	Cluster system.Cluster
	Node    system.Node
	Limit   time.Duration // a duration rather than a deadline, because the hosts' clocks differ
}

// Setup is the answer of Control.Setup.
type Setup struct {
	System     string // the system's own name
	Ports      int
	Advertises bool
	YCSB       bool // the adapter's build knows load.Config.YCSB; an older one would ignore it
	Scans      bool
	Options    map[string]string // including the defaults
	Read       map[string]string // the path of each option whose value is in a file
	Files      []string          // empty for a running cluster
}

// generatorSpec configures a generator process.
type generatorSpec struct {
	System       string
	Cluster      system.Cluster
	Timeout      time.Duration // see the method timeout
	Faults       bool          // the run has faults
	Witnesses    bool          // see generator.witness
	Linearizable bool          // see system.Description
	GiveUp       time.Duration // see generator.persist
}

// request asks a generator to fill the store, or else to audit it.
type request struct {
	Fill   bool
	Sample int // the number of keys whose operations the audits of all generators return
}

// pipe joins two streams into a connection.
type pipe struct {
	io.Reader
	io.WriteCloser
}
