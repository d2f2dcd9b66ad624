package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/peers/paxos"
)

// curveRecord is a curve record that is being filled in.
type curveRecord struct{ *peerstable.Curve }

// curveCells are the default loads for a curve: eight closed loops of single commands.
const curveCells = "call:16:1,call:16:4,call:16:16,call:16:64,call:16:256,call:16:1024,call:16:4096,call:16:16384"

func curveCommand(ctx context.Context, args []string) error {
	var m measurement
	set := m.flags("curve", defaultDir+"/curve.json")
	rec := curveRecord{&peerstable.Curve{
		Head: peerstable.Begin(peerstable.KindCurve), Samples: []peerstable.CurveSample{}, Invalid: []invalid{},
		Config: peerstable.CurveConfig{Replicas: 3, Fixed: 32},
	}}
	c := &rec.Config
	set.IntVar(&c.Sessions, "sessions", 3, "number of clusters to run, one after the other")
	set.IntVar(&c.Rounds, "rounds", 5, "rounds per session; a round runs every load with every window")
	set.IntVar(&c.GOGC, "gogc", 400, "GOGC for all processes")
	set.DurationVar(&c.Warmup, "warmup", 50*time.Millisecond, "warm-up before each measurement")
	set.DurationVar(&c.Length, "length", 200*time.Millisecond, "length of each measurement")
	set.DurationVar(&c.Delay, "delay", 0, "one-way delay between replicas, added by a proxy; 0 means no proxy")
	windows := set.String("windows", "0,1,2,4,8,16,32",
		"comma-separated window sizes (slots in flight); 0 means adaptive")
	cells := set.String("cells", curveCells, "loads, as for run, or rate:BYTES:PER_SECOND")
	if err := parse(set, args); err != nil {
		return err
	}
	for text := range strings.SplitSeq(*windows, ",") {
		w, err := strconv.Atoi(text)
		if err != nil || w < 0 || w > c.Fixed {
			return fmt.Errorf("%w: window %q: need 0 to %d", errUsage, text, c.Fixed)
		}
		rec.Windows = append(rec.Windows, w)
	}
	var err error
	if rec.Cells, err = parseCells(*cells); err != nil {
		return err
	}
	for _, cell := range rec.Cells {
		if cell.API == "open" || cell.API == "connections" || cell.Groups > 0 || (cell.PerSecond > 0) != rec.Open() {
			return fmt.Errorf("%w: cells %q: want either closed loops (call, block) or rates (rate)", errUsage, *cells)
		}
	}
	c.Procs = procs(paxos.Engine(), c.Replicas, false)
	if c.Sessions < 1 || c.Rounds < 1 || c.Length <= 0 || c.Delay < 0 {
		return fmt.Errorf("%w: %s", errUsage, strings.Join(args, " "))
	}
	disk, err := m.disk(true)
	if err != nil {
		return err
	}
	err = inRounds(ctx, []string{"paxbench"}, c.Sessions, &rec.Invalid, func(name string, n int) (string, string, error) {
		return name, "session verified", rec.session(ctx, n, m.dir, disk.Device)
	})
	return m.finish(rec.Curve, &rec.Head, &rec.Env, &rec.Invalid, rec.Markdown, err)
}

// session runs all rounds on one cluster and keeps the samples only if the cluster passes verification. For each load,
// it measures all window sizes back to back, so that differences between clusters and drift over time affect them
// equally.
func (rec curveRecord) session(ctx context.Context, session int, dir, device string) error {
	c := &rec.Config
	k, err := startCluster(ctx, clusterConfig{Engine: paxos.Engine(), Replicas: c.Replicas, Dir: dir, Device: device,
		Fsync: true, GOGC: c.GOGC, Delay: c.Delay})
	if err != nil {
		return err
	}
	defer k.stop()
	if _, _, err := k.measure(ctx, fillLoad, 0, 2*time.Second); err != nil {
		return fmt.Errorf("filling the logs: %w", err)
	}
	var samples []peerstable.CurveSample
	measure := func(t rounds.Turn[int]) error {
		for _, w := range rounds.Order(rec.Windows, t.Round) {
			leader, err := k.leader(ctx)
			if err != nil {
				return err
			}
			if err := leader.ask(ctx, stateLimit, "Window", w, new(int)); err != nil {
				return err
			}
			res, _, err := k.measure(ctx, loadOf(rec.Cells[t.Case]), c.Warmup, c.Length)
			if err != nil {
				return fmt.Errorf("%s: %w", rec.Cells[t.Case], err)
			}
			samples = append(samples, peerstable.CurveSample{Round: t.Round, Cell: t.Case, Window: w,
				PerSecond: res.PerSecond, Latency: res.Latency})
		}
		if t.Last {
			fmt.Fprintf(os.Stderr, "session %d/%d, round %d/%d\n", session+1, c.Sessions, t.Round%c.Rounds+1, c.Rounds)
		}
		return nil
	}
	plan := rounds.Plan[int]{First: session * c.Rounds, Rounds: c.Rounds, Measure: measure}
	for at := range rec.Cells {
		plan.Cases = append(plan.Cases, at)
	}
	if err := plan.Run(ctx); err != nil {
		return err
	}
	if err := k.verify(ctx); err != nil {
		return err
	}
	rec.Samples = append(rec.Samples, samples...)
	return nil
}
