package commands

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/internal/cli"
)

// plannedTimeouts returns the timeout of each side that a sweep or comparison would run.
func plannedTimeouts(t *testing.T, line string) (all []string) {
	type begun struct{}
	a := &app{App: &cli.App{Out: io.Discard, Err: io.Discard, Begun: func() { panic(begun{}) }}}
	a.planned = func(_ *runConfig, plan experiment.Plan) {
		switch p := plan.(type) {
		case *experiment.Sweep:
			for _, point := range p.Points {
				all = append(all, runner.TimeoutFor(point.Config.Recorded()).String())
			}
		case *experiment.Comparison:
			for _, s := range p.Sides {
				_, c, err := parseSettings(s.Args, false)
				if err != nil {
					t.Fatal(err)
				}
				all = append(all, runner.TimeoutFor(c.Recorded()).String())
			}
		}
	}
	defer func() {
		if r := recover(); r != nil && r != (begun{}) {
			panic(r)
		}
	}()
	execute(a, strings.Fields(line))
	return all
}

// TestSidesShareTimeout checks that no side's client gives up sooner than another's. An empty result means a refusal.
func TestSidesShareTimeout(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("old", []byte("#!/bin/sh\ncase $* in *--timeout*) exit 2;; esac\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	const both, fault = "sweep --vary system=paxbench,etcd", " --rate 100 --fault pause:leader"
	for _, c := range []struct{ line, want string }{
		{both, "10s"},
		{both + fault, "1s"},
		{both + fault + " --timeout 3s", "3s"},
		{both + " --vary fault=none,kill:leader --vary inflight=1,100", "900ms"},
		{"sweep --vary nodes=3,5" + fault, "10s"},
		{"sweep --vary timeout=0s,2s", ""},
		{"sweep --system etcd --vary system-option=timeout=1s;timeout=2s", "1s 2s"},
		{"compare --b=--system=etcd" + fault, "1s"},
		{"compare --b=--nodes=5" + fault, "10s"},
		{"compare --b=--timeout=2s", "2s"},
		{"compare --system etcd --b=--system-option=timeout=4s", "4s"},
		{"compare --a=--timeout=1s --b=--timeout=2s", ""},
		{"compare --binary-a ./old --b=--system=etcd" + fault, ""},
	} {
		if got := strings.Join(slices.Compact(plannedTimeouts(t, c.line)), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.line, got, c.want)
		}
	}
}
