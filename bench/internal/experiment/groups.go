package experiment

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/render"
)

// Groups measures the cost of running many groups on the same nodes: when idle, under load, and when a node fails.
type Groups struct {
	Counts []int         // group counts to measure
	Slices int           // number of load slices, each paired with a slice on a 1-group cluster
	Rest   time.Duration // how long to measure the idle nodes
	Calm   time.Duration // settling time before the idle measurement and between the two faults
}

// CalmDefault is how long a new cluster may settle before its idle usage is measured. It allows leader balancing to
// finish.
const CalmDefault = 15 * time.Second

// First implements Plan.
func (p *Groups) First(c bench.Config) (bench.Config, error) {
	if len(p.Counts) == 0 {
		return c, errors.New("--counts: give numbers of groups, as in 1,16,256")
	}
	if p.Slices < 1 || p.Rest <= 0 || p.Calm < 0 {
		return c, fmt.Errorf("--slices %d --rest %s --calm %s: --slices and --rest must be positive, and --calm must not be negative",
			p.Slices, p.Rest, p.Calm)
	}
	if c.Cluster != bench.Process {
		return c, fmt.Errorf("--cluster %s: resource usage can only be measured for separate processes; use --cluster process", c.Cluster)
	}
	c.Engine.Groups = slices.Max(p.Counts)
	return c, nil
}

// Run implements Plan.
func (p *Groups) Run(ctx context.Context, l *Lab) (Record, error) {
	ctx, release := bench.UntilStopped(ctx, l.Config.Stop)
	defer release()
	r := &GroupsRecord{
		Head: Head{schemaVersion, KindGroups}, Started: time.Now(), Seed: l.Config.Load.Seed,
		Config: l.Config.Recorded(), Env: env.Collect(l.Config.DataDir), Rows: []GroupsRow{},
	}
	usage := env.ReadUsage()
	for _, n := range p.Counts {
		row := &GroupsRow{Groups: n}
		runs, err := p.measure(ctx, l, row)
		if errors.Is(err, bench.ErrInterrupted) {
			if len(r.Rows) == 0 {
				return nil, err
			}
			r.Partial = true
			break
		}
		if err != nil { // keep going: the other rows are still useful
			row = &GroupsRow{Groups: n, Error: err.Error()}
		}
		r.Rows = append(r.Rows, *row)
		r.Runs = append(r.Runs, runs...)
		l.Log("groups: %s", strings.Join(row.Cells(), ", "))
	}
	span := env.ReadUsage().Since(usage)
	r.Others = span.Share(span.Others)
	return r, nil
}

// measure fills in the row of a cluster, and returns the records of its slices.
func (p *Groups) measure(ctx context.Context, l *Lab, row *GroupsRow) (runs []*result.Result, err error) {
	testbed, err := p.open(ctx, l, row.Groups)
	if err != nil {
		return nil, err
	}
	var safety *result.Safety
	defer func() { err = testbed.Close(safety, err) }()
	row.Founded = int64(testbed.Founded)
	if err := await.Sleep(ctx, p.Calm); err != nil {
		return nil, err
	}
	if row.Rest, err = testbed.Rest(ctx, p.Rest); err != nil {
		return nil, err
	}
	if runs, err = p.load(ctx, l, testbed, row); err != nil {
		return nil, err
	}
	if row.Killed, err = testbed.Lose(ctx, false); err != nil {
		return nil, err
	}
	if err := await.Sleep(ctx, p.Calm); err != nil {
		return nil, err
	}
	if row.Silent, err = testbed.Lose(ctx, true); err != nil {
		return nil, err
	}
	if safety, err = testbed.Audit(ctx); err != nil {
		return nil, err
	}
	row.Safety = safety.Verdict
	for _, run := range runs {
		run.Safety = *safety
	}
	return runs, nil
}

func (p *Groups) open(ctx context.Context, l *Lab, groups int) (*bench.Testbed, error) {
	c := l.Config
	c.Engine.Groups = groups
	return bench.OpenTestbed(ctx, c)
}

// load alternates slices of load between testbed and a 1-group cluster. The first pair is a warm-up.
func (p *Groups) load(ctx context.Context, l *Lab, testbed *bench.Testbed,
	row *GroupsRow) (runs []*result.Result, err error) {
	single, err := p.open(ctx, l, 1)
	if err != nil {
		return nil, err
	}
	var safety *result.Safety
	defer func() { err = single.Close(safety, err) }()
	testbeds := [2]*bench.Testbed{single, testbed}
	var pair [2]bench.Slice
	var rates [2][]float64
	var ratios, cpu []float64
	measure := func(t rounds.Turn[int]) (err error) {
		if pair[t.Case], err = testbeds[t.Case].Slice(ctx); err != nil || !t.Last || t.Round == 0 {
			return err
		}
		// On a busy machine a short slice may complete nothing.
		if a, b := pair[0], pair[1]; min(a.OpsPerSec, b.OpsPerSec, a.Cost.CPU, b.Cost.CPU) > 0 {
			runs = append(runs, b.Run)
			rates[0], rates[1] = append(rates[0], a.OpsPerSec), append(rates[1], b.OpsPerSec)
			ratios, cpu = append(ratios, b.OpsPerSec/a.OpsPerSec), append(cpu, b.Cost.CPU/a.Cost.CPU)
		}
		return nil
	}
	err = rounds.Plan[int]{Cases: []int{0, 1}, Rounds: 1 + maxTriesPerPair*p.Slices, Measure: measure,
		Enough: func() bool { return len(ratios) >= p.Slices }}.Run(ctx)
	if err != nil {
		return nil, err
	}
	if row.Pairs = len(ratios); row.Pairs == 0 {
		return nil, fmt.Errorf("nothing was acknowledged within --duration %s", l.Config.Load.Duration)
	}
	row.Ops, row.OpsOfOne = NewFigure(rates[1]).Median, NewFigure(rates[0]).Median
	row.Ratio = estimate(ratios)
	row.CPURatio = estimate(cpu)
	safety, err = single.Audit(ctx)
	return runs, err
}

// maxTriesPerPair bounds the number of attempts per usable pair of slices.
const maxTriesPerPair = 10

// estimate returns the center of the ratios with its 95% confidence interval. If there are too few ratios for an
// interval, it uses their range.
func estimate(ratios []float64) Ratio {
	e := stats.OfRatios(ratios, confidence)
	return Ratio{e.Center, e.Lo, e.Hi}
}

// KindGroups is the kind of a GroupsRecord.
const KindGroups = "groups"

// GroupsRecord is the result of a Groups experiment.
type GroupsRecord struct {
	Head
	Partial bool          `json:"partial"`
	Started time.Time     `json:"started"`
	Seed    uint64        `json:"seed"`
	Config  result.Config `json:"config"`
	Env     env.Info      `json:"env"`
	Others  float64       `json:"others"` // fraction of the CPU time that other processes used
	Rows    []GroupsRow   `json:"rows"`
	// Runs holds the slices of load behind the rows, each with the audit of its whole cluster. Old records have none.
	Runs []*result.Result `json:"runs,omitempty"`
}

// Ratio is an estimated ratio with its 95% confidence interval.
type Ratio struct {
	Center float64 `json:"p50"`
	Lo     float64 `json:"lo"`
	Hi     float64 `json:"hi"`
}

func (r Ratio) String() string {
	return stats.Estimate{Center: r.Center, Lo: r.Lo, Hi: r.Hi}.Format(stats.Verb("%.2f"))
}

// GroupsRow holds the measurements for one group count. Durations are in nanoseconds.
type GroupsRow struct {
	Groups  int        `json:"groups"`
	Founded int64      `json:"founded_ns"` // bootstrap time, until every group had a leader
	Rest    bench.Rest `json:"rest"`

	// These fields compare throughput with a 1-group cluster that was measured in alternating slices.
	Pairs    int     `json:"pairs"`
	Ops      float64 `json:"ops_per_s"`
	OpsOfOne float64 `json:"ops_per_s_of_one"`
	Ratio    Ratio   `json:"ratio"`
	CPURatio Ratio   `json:"cpu_ratio"` // ratio of the nodes' CPU time per operation

	Killed bench.Loss `json:"killed"` // failover after a node's process was killed
	Silent bench.Loss `json:"silent"` // failover after a node hung, as if its machine had failed
	Safety string     `json:"safety"`

	Error string `json:"error,omitempty"` // why the measurement failed
}

// GroupsHead holds the column headings for the rows that GroupsRow.Cells returns.
var GroupsHead = []string{"groups",
	"memory per node", "idle cores used", "writes/s", "throughput vs. 1 group", "CPU per write vs. 1 group",
	"failover time: killed", "failover time: hung",
}

// Outcome implements Record.
func (r *GroupsRecord) Outcome() (verdict string, partial bool) {
	if slices.ContainsFunc(r.Rows, func(row GroupsRow) bool { return row.Safety == result.Violated }) {
		return result.Violated, r.Partial
	}
	if slices.ContainsFunc(r.Rows, func(row GroupsRow) bool { return row.Error != "" }) {
		return Failed, r.Partial
	}
	return result.OK, r.Partial
}

// Page implements Record.
func (r *GroupsRecord) Page() *render.Page {
	p := &render.Page{Name: "paxbench groups", Title: fmt.Sprintf("%d nodes on one machine, seed %d", r.Config.Nodes,
		r.Seed)}
	facts := (&result.Result{Config: r.Config, Env: r.Env}).Facts()
	p.Setup = append(p.Setup, render.Line{Name: "load", Text: facts[0][1]},
		render.Line{Name: "machine", Text: facts[len(facts)-1][1]})
	t := render.Table{Head: GroupsHead}
	for i := range r.Rows {
		t.Add(r.Rows[i].Cells()...)
	}
	p.Add("", "", t)
	for _, line := range r.Notes() {
		p.Say("NOTE", "%s", line)
	}
	return p
}

// Cells returns the row's table cells.
func (r *GroupsRow) Cells() []string {
	switch {
	case r.Error != "":
		return append([]string{fmt.Sprint(r.Groups), "FAILED"}, slices.Repeat([]string{"-"}, len(GroupsHead)-2)...)
	case r.Safety == result.Violated:
		return append([]string{fmt.Sprint(r.Groups), "SAFETY VIOLATED"},
			slices.Repeat([]string{"-"}, len(GroupsHead)-2)...)
	}
	back := func(l bench.Loss) string { return fmt.Sprintf("%s (%d)", result.Duration(l.Back), l.Led) }
	return []string{
		fmt.Sprint(r.Groups), result.Bytes(float64(r.Rest.Memory)), fmt.Sprintf("%.3f", r.Rest.Cores),
		result.Count(r.Ops), r.Ratio.String(), r.CPURatio.String(),
		back(r.Killed), back(r.Silent),
	}
}

// Notes returns explanations of the table and warnings about the measurement.
func (r *GroupsRecord) Notes() []string {
	return append([]string{
		"memory and cores are measured while the cluster is idle; memory is the maximum over the nodes, cores are the sum",
		"load alternated between each cluster and a cluster with 1 group; the ratios are medians with their 95% " +
			"intervals, or with their range if there were fewer than 6 slices",
		"failover time: from the loss of a node until all groups have a leader again; the number of groups that it led " +
			"is in brackets. Killed: its process exited. Hung: it stopped responding, as if its machine had failed",
	}, r.Warnings()...)
}

// Warnings returns the notes that say what went wrong.
func (r *GroupsRecord) Warnings() (notes []string) {
	for _, row := range r.Rows {
		if row.Error != "" {
			notes = append(notes, fmt.Sprintf("%d groups failed: %s", row.Groups, row.Error))
		}
	}
	if r.Others > othersNoted {
		notes = append(notes, fmt.Sprintf("the machine was busy: other processes used %.0f%% of the CPU time. Repeat it when they are done", 100*r.Others))
	}
	return notes
}

// othersNoted is the fraction of CPU time used by other processes above which the record notes a busy machine.
const othersNoted = 0.1
