package experiment

import (
	"context"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/child"
)

// This file runs a live comparison: it measures each of its two sides in child processes, which may be other
// builds.

// A Side describes how to run side A or side B.
type Side struct {
	Label    string
	Program  string       // the executable's name in messages
	Binary   string       // the path that is executed
	Settings bench.Config // the settings that Args stand for
	Args     []string     // arguments for a full run
	Lockstep []string     // arguments for a lockstep run
	Sliced   []string     // arguments for slices, or nil if the side's settings require full runs

	runs int // number of profiled runs so far
}

// Comparison is the experiment.Plan that measures two sides and compares them.
type Comparison struct {
	compare.Config // Run fills in the labels, the rates and the functions
	Sides          [2]Side
	Slice          time.Duration // the length of a slice
	Env            []string      // the environment of the child processes
	Notes          []string      // for the report

	pinned []*os.File // the sides' executables, held open until Close
}

// First implements experiment.Plan.
func (p *Comparison) First(bench.Config) (bench.Config, error) { return p.Sides[0].Settings, nil }

// Run implements experiment.Plan.
func (p *Comparison) Run(ctx context.Context, l *Lab) (Record, error) {
	a, b := &p.Sides[0], &p.Sides[1]
	plan := p.Config
	plan.Stop, plan.Log, plan.Labels = l.Config.Stop, l.Log, [2]string{a.Label, b.Label}
	plan.Run = func(ctx context.Context, stop <-chan struct{}, o compare.Order) (*result.Result, error) {
		s := &p.Sides[o.Side]
		args := s.runArgs(o)
		l.Config.Debug("%s run %s", s.Program, strings.Join(args, " "))
		return compare.Spawn(ctx, stop, s.Binary, args, p.Env)
	}
	if p.Slices > 0 && a.Sliced != nil && b.Sliced != nil {
		plan.Rates = [2]float64{a.Settings.Load.Rate, b.Settings.Load.Rate}
		plan.Live = func(_ context.Context, i int, seed uint64) (compare.Session, error) {
			s := &p.Sides[i]
			args := append(slices.Clone(s.Sliced), "--records", "--seed="+strconv.FormatUint(seed, 10))
			l.Config.Debug("%s slices %s", s.Program, strings.Join(args, " "))
			return compare.Open(s.Binary, args, p.Env)
		}
	} else {
		plan.Slices = 0
	}
	plan.Extend = func(shortfall float64) bool { return p.extend(shortfall, plan.Live != nil) }
	l.Log("this takes up to about %s", p.estimate(plan.Live != nil))
	r, err := compare.Run(ctx, plan)
	if err != nil {
		return nil, err
	}
	r.Notes = append(r.Notes, p.Notes...)
	return r, nil
}

// extend implements compare.Config.Extend. All slices of a side together may last as long as one extended run.
func (p *Comparison) extend(shortfall float64, sliced bool) (longer bool) {
	if sliced {
		n := time.Duration(p.Slices)
		before := p.Slice
		p.Slice = result.Extend(n*before, shortfall) / n
		for i := range p.Sides {
			p.Sides[i].Sliced = append(p.Sides[i].Sliced, "--duration="+p.Slice.String())
		}
		return p.Slice > before
	}
	for i := range p.Sides {
		s := &p.Sides[i]
		l := &s.Settings.Load
		if d := result.Extend(l.Duration, shortfall); d > l.Duration && l.Ops == 0 {
			l.Duration = d
			s.Args = append(s.Args, "--duration="+d.String())
			longer = true
		}
	}
	return longer
}

// ShareTimeout gives both sides the same timeout.
func (p *Comparison) ShareTimeout() error {
	settings := []result.Config{p.Sides[0].Settings.Recorded(), p.Sides[1].Settings.Recorded()}
	timeout, err := runner.SharedTimeout(settings)
	if err != nil || timeout == 0 {
		return err
	}
	for i := range p.Sides {
		s := &p.Sides[i]
		s.Settings.Load.Patience = timeout
		s.Args = append(s.Args, "--timeout="+timeout.String())
		if s.Sliced != nil {
			s.Sliced = append(s.Sliced, "--timeout="+timeout.String())
		}
	}
	return nil
}

// CheckBuilds refuses a side whose build is too old. It would start on an empty store or wait for another time, and the
// different work would look like a change in the program.
func (p *Comparison) CheckBuilds() error {
	for i, s := range p.Sides {
		if s.Binary != cluster.SelfBinary && !s.accepts(p.Env, "--fill=never", "--timeout=1s") && s.accepts(p.Env) {
			return fmt.Errorf("--binary-%c: %s is too old to be compared with this build; use v0.9.0 or later, or "+
				"record each side with 'run -o' and compare the files", 'a'+i, s.Program)
		}
	}
	return nil
}

// accepts reports whether the side's binary runs, and knows these flags of the command run.
func (s *Side) accepts(env []string, flags ...string) bool {
	ask := exec.Command(s.Binary, slices.Concat([]string{"run"}, flags, []string{"--help"})...)
	ask.Env = env
	p, err := child.Start(ask, child.Foreground)
	return err == nil && p.Wait() == nil
}

// runArgs returns the arguments for one complete benchmark run, as opposed to a short slice of load on a running
// cluster.
func (s *Side) runArgs(o compare.Order) []string {
	args := s.Args
	if o.Lockstep {
		args = s.Lockstep
	}
	args = append(slices.Clone(args), "--seed="+strconv.FormatUint(o.Seed, 10))
	if !o.First {
		args = append(args, "--no-probe")
	}
	if s.Settings.ProfileDir != "" && !o.Lockstep {
		s.runs++
		args = append(args, fmt.Sprintf("--profile=%s/%c-%d", s.Settings.ProfileDir, 'a'+o.Side, s.runs))
	}
	return args
}

// These constants estimate a run's overhead on an idle machine: the time to start the cluster, read the writes back,
// restart it and stop it.
const (
	lockstepTime = 2500 * time.Millisecond // includes the load itself
	fullRunTime  = 3 * time.Second
	slicedTime   = 4 * time.Second // for both clusters together
)

// estimate returns an approximate upper limit for the duration of the comparison.
func (p *Comparison) estimate(sliced bool) time.Duration {
	a, b := &p.Sides[0].Settings.Load, &p.Sides[1].Settings.Load
	pair := a.Warmup + a.Duration + b.Warmup + b.Duration + 2*fullRunTime
	if sliced {
		pair = 2*time.Duration(p.Slices+1)*p.Slice + slicedTime
	}
	pairs := time.Duration(p.Rounds) * pair
	if more := time.Duration(p.RoundsMax) * pair; more > pairs {
		if p.Limit > 0 {
			more = min(more, p.Limit+pair)
		}
		pairs = max(pairs, more)
	}
	all := pairs + 2*time.Duration(p.Lockstep)*lockstepTime
	if !sliced {
		all += pair // the first pair is a warm-up and is discarded
	}
	return all.Round(10 * time.Second)
}

// Pin opens an executable and returns a /proc path to the open file, so that a rebuild during the comparison does not
// change what is measured. A script keeps its own path, because it may look for files next to itself.
func (p *Comparison) Pin(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	f, err := os.Open(path)
	if err != nil {
		return path, nil // a file may be executable without being readable
	}
	magic := make([]byte, len(elf.ELFMAG))
	if _, err := io.ReadFull(f, magic); err != nil || string(magic) != elf.ELFMAG {
		return path, f.Close()
	}
	p.pinned = append(p.pinned, f)
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()), nil
}

// Close releases the executables that Pin has opened.
func (p *Comparison) Close() {
	for _, f := range p.pinned {
		f.Close()
	}
}
