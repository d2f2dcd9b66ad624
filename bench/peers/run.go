package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/peers/peer"
)

// errInvalid reports that at least one session or trial failed, for example because its replicas contradict its
// acknowledgements.
var errInvalid = errors.New("invalid")

// connectLoad runs first in every session, to establish connections and to allocate heaps and log segments.
var connectLoad = peer.Load{Outstanding: 256, Count: 1, Size: 16, Length: 200 * time.Millisecond}

// fillLoad runs after connectLoad to bring the logs to a steady state. Afterwards, an engine that recycles log files
// has all that it needs, and one that always creates new files has created a few.
var fillLoad = peer.Load{Outstanding: 16, Count: 64, Size: 1024}

type runFlags struct {
	measurement
	config  runConfig
	engines []peer.Engine
	cells   []cell
	device  string
	profile string
}

func parseRun(args []string) (f runFlags, err error) {
	set := f.flags("run", "")
	quick := set.Bool("quick", false,
		"a short run of two to three minutes; same as --rounds 3 --cells quick --length 400ms --fill 800ms")
	names := set.String("engines", "all", "comma-separated engine names; 'go run . engines' lists them")
	set.StringVar(&f.config.Matrix, "cells", "standard",
		"quick, brief, standard, reads, heavy, peak, scale, all, or a list like call:16:256,block:16:16384")
	set.IntVar(&f.config.Rounds, "rounds", 5, "sessions per engine, interleaved")
	set.IntVar(&f.config.Replicas, "replicas", 3, "replicas per cluster")
	set.BoolVar(&f.config.Single, "one-process", false, "run all replicas in one process; they still use loopback TCP")
	set.BoolVar(&f.config.Fsync, "fsync", true,
		"sync before acknowledging; --fsync=false skips the engines that cannot turn it off")
	set.BoolVar(&f.config.Fresh, "fresh", false,
		"start a new cluster for each cell; add --fill 0 --warmup 0 to measure a cold cluster")
	set.IntVar(&f.config.GOGC, "gogc", 400, "GOGC for all engines' processes")
	set.DurationVar(&f.config.Fill, "fill", 2*time.Second, "how long each session fills the logs before its first cell")
	set.DurationVar(&f.config.Warmup, "warmup", 150*time.Millisecond, "warm-up before each cell")
	set.DurationVar(&f.config.Length, "length", 750*time.Millisecond, "length of each cell's measurement")
	set.StringVar(&f.profile, "profile", "",
		"existing directory for a CPU profile of every process; only the last round's are kept")
	if err := parse(set, args); err != nil {
		return f, err
	}
	if f.profile != "" {
		// The path must be absolute, because each child has its own working directory.
		if f.profile, err = filepath.Abs(f.profile); err != nil {
			return f, err
		}
	}
	f.config.API = "closed loop in the leader's process"
	if *quick {
		f.config.Rounds, f.config.Matrix, f.config.Length = 3, "quick", 400*time.Millisecond
		f.config.Fill = 800 * time.Millisecond
	}
	if f.cells, err = parseCells(f.config.Matrix); err != nil {
		return f, err
	}
	for _, c := range f.cells {
		if c.PerSecond > 0 {
			return f, fmt.Errorf("%w: cells %q: only curve accepts rate cells; "+
				"use open:%d:OUTSTANDING to run at half of each engine's closed-loop rate", errUsage,
				f.config.Matrix, c.Size)
		}
	}
	if f.config.Rounds < 1 || f.config.Replicas < 1 {
		return f, fmt.Errorf("%w: %s", errUsage, strings.Join(args, " "))
	}
	if f.engines, err = findEngines(*names); err != nil {
		return f, err
	}
	f.engines = slices.DeleteFunc(f.engines, func(e peer.Engine) bool {
		return !f.config.Fsync && !e.NoFsync || !slices.ContainsFunc(f.cells, func(c cell) bool { return supports(e, c) })
	})
	if len(f.engines) == 0 {
		return f, fmt.Errorf("%w: none of the engines %q can run the cells %q with these flags", errUsage, *names,
			f.config.Matrix)
	}
	return f, nil
}

func runCommand(ctx context.Context, args []string) error {
	f, err := parseRun(args)
	if err != nil {
		return err
	}
	disk, err := f.disk(f.config.Fsync)
	if err != nil {
		return err
	}
	f.device = disk.Device
	rec := &record{Head: peerstable.Begin(peerstable.KindRun), Config: f.config, Cells: f.cells, Samples: []sample{},
		Invalid: []invalid{}}
	if rec.Engines, err = describeAll(f.engines, f.config.Replicas, f.config.Single); err != nil {
		return err
	}
	steal := env.Steal()
	err = f.rounds(ctx, rec)
	rec.Env.StealNanos = int64(env.Steal() - steal)
	if f.output == "" {
		kind := ""
		if f.config.Single {
			kind += "one-process-"
		}
		if !f.config.Fsync {
			kind += "no-fsync-"
		}
		f.output = defaultDir + "/peers-" + kind + rec.Started.Format("20060102-150405") + ".json"
	}
	return f.finish(rec, &rec.Head, &rec.Env, &rec.Invalid, func() string { return tables([]*record{rec}) }, err)
}

// rounds runs one session of every engine in each round.
func (f *runFlags) rounds(ctx context.Context, rec *record) error {
	measure := func(e peer.Engine, round int) (string, string, error) {
		begun := time.Now()
		samples, err := f.sessions(ctx, e, round)
		rec.Samples = append(rec.Samples, samples...)
		return e.Name, fmt.Sprintf("%2d cells in %s", len(samples), time.Since(begun).Round(100*time.Millisecond)), err
	}
	return inRounds(ctx, f.engines, f.config.Rounds, &rec.Invalid, measure)
}

// inRounds measures the cases in n rounds. It adds each measurement that fails to failures, under the name of its
// engine, and goes on. measure returns that name and a line of progress.
func inRounds[C any](ctx context.Context, cases []C, n int, failures *[]invalid,
	measure func(c C, round int) (engine, progress string, err error)) error {
	err := rounds.Plan[C]{Cases: cases, Rounds: n, Measure: func(t rounds.Turn[C]) error {
		engine, progress, err := measure(t.Case, t.Round)
		if err != nil && ctx.Err() != nil {
			return err
		}
		if err != nil {
			*failures = append(*failures, invalid{Round: t.Round, Engine: engine, Why: err.Error()})
			progress = "INVALID: " + err.Error()
		}
		fmt.Fprintf(os.Stderr, "round %d/%d  %-16s %s\n", t.Round+1, n, engine, progress)
		return nil
	}}.Run(ctx)
	return cmp.Or(context.Cause(ctx), err)
}

// sessions runs every cell that the engine supports. The cells share a cluster, except that a cell with groups or
// connections gets its own, as every cell does with --fresh.
func (f *runFlags) sessions(ctx context.Context, e peer.Engine, round int) (samples []sample, err error) {
	sessions := [][]int{nil}
	for _, i := range cellOrder(f.cells, round) {
		switch c := f.cells[i]; {
		case !supports(e, c):
		case f.config.Fresh || c.Groups > 0 || c.API == "connections":
			sessions = append(sessions, []int{i})
		default:
			sessions[0] = append(sessions[0], i)
		}
	}
	rates := map[cell]float64{}
	for _, cells := range sessions {
		if len(cells) == 0 {
			continue
		}
		some, err := f.session(ctx, e, round, cells, rates)
		if err != nil {
			return nil, err
		}
		samples = append(samples, some...)
	}
	return samples, nil
}

// supports reports whether an engine can run a cell.
func supports(e peer.Engine, c cell) bool {
	switch {
	case c.API == "connections":
		return e.Dial != nil
	case c.Groups > 0:
		return c.Groups <= e.GroupsMax
	case e.Bare:
		return !e.DialOnly && c.API != "open" && readsOf[c.API] == 0
	}
	return true
}

// session starts a cluster, runs the cells on it, stores their throughput in rates, and verifies the replicas. If it
// returns an error, the samples must be discarded.
func (f *runFlags) session(ctx context.Context, e peer.Engine, round int, cells []int,
	rates map[cell]float64) (samples []sample, err error) {
	k, err := startCluster(ctx, clusterConfig{
		Engine: e, Replicas: f.config.Replicas, Single: f.config.Single, Dir: f.dir, Device: f.device,
		Fsync: f.config.Fsync, GOGC: f.config.GOGC, Profile: f.profile, Groups: f.cells[cells[0]].Groups,
	})
	if err != nil {
		return nil, err
	}
	defer k.stop()
	if !e.DialOnly {
		if _, _, err := k.load(ctx, connectLoad); err != nil {
			return nil, err
		}
	}
	if !e.DialOnly && f.config.Fill > 0 {
		if _, _, err := k.measure(ctx, fillLoad, 0, f.config.Fill); err != nil {
			return nil, fmt.Errorf("filling the logs: %w", err)
		}
	}
	for _, i := range cells {
		c := f.cells[i]
		l, measure := loadOf(c), k.measure
		if c.API == "connections" {
			measure = k.measureRemote
		}
		if c.API == "open" {
			l.Rate, l.Outstanding = rates[c.Reference()]/2, openOutstanding
		}
		r, used, err := measure(ctx, l, f.config.Warmup, f.config.Length)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c, err)
		}
		rates[c] = r.PerSecond
		samples = append(samples, newSample(round, e.Name, i, r, used))
	}
	if e.Bare {
		return samples, nil
	}
	return samples, k.verify(ctx)
}

// measure runs a load for warmup, and then measures it for length.
func (k *cluster) measure(ctx context.Context, l peer.Load, warmup, length time.Duration) (peer.Result, usage, error) {
	if l.Length = warmup; warmup > 0 {
		if r, used, err := k.load(ctx, l); err != nil {
			return r, used, fmt.Errorf("warm-up: %w", err)
		}
	}
	l.Length = length
	return k.load(ctx, l)
}

// openOutstanding is the maximum number of operations that an open loop keeps in flight. It covers more than a tenth of
// a second at half the peak rate.
const openOutstanding = 1 << 17
