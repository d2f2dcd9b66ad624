// Package foreign runs any system.System as a subject of the benchmark.
package foreign

import (
	"context"
	"errors"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/runner"
)

// Config selects the system. The fields are described in bench.Config.
type Config struct {
	System  string
	Options map[string]string
	Targets []string
}

// New returns the subject for c.
func New(*runner.Config, Config) runner.Subject { return missing{} }

type missing struct{ runner.Subject }

func (missing) Start(context.Context, *host.Site) error { return errors.ErrUnsupported }
func (missing) Close(bool) error                        { return nil }
