package experiment

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/stats"
	"github.com/paxbench/paxbench/bench/table"
)

// Groups measures what many logs on the same nodes cost: at rest, under load, and when a node is lost.
type Groups struct {
	Counts []int         // of groups
	Slices int           // of load, each beside one on a cluster with one group
	Rest   time.Duration // how long nodes are watched that have nothing to do
	Calm   time.Duration // how long they are left alone before that, and between two losses
}

// CalmDefault is how long a new cluster is left alone before its rest is measured: until each node leads the groups that it should.
const CalmDefault = 15 * time.Second

// First implements Plan.
func (p *Groups) First(c bench.Config) (bench.Config, error) {
	if len(p.Counts) == 0 {
		return c, errors.New("--counts: give numbers of groups, as in 1,16,256")
	}
	if p.Slices < 1 || p.Rest <= 0 || p.Calm < 0 {
		return c, fmt.Errorf("--slices %d --rest %s --calm %s: --slices and --rest must be positive, and --calm must not be negative", p.Slices, p.Rest, p.Calm)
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
		Head: Head{schemaVersion, KindGroups}, Started: time.Now(), Seed: l.Config.Load.Seed, Config: l.Config.Recorded(), Env: env.Collect(l.Config.DataDir), Rows: []GroupsRow{},
	}
	usage := env.ReadUsage()
	for _, n := range p.Counts {
		row, err := p.measure(ctx, l, n)
		if errors.Is(err, bench.ErrInterrupted) {
			if len(r.Rows) == 0 {
				return nil, err
			}
			r.Partial = true
			break
		}
		if err != nil { // the others are worth having all the same
			row = &GroupsRow{Groups: n, Error: err.Error()}
		}
		r.Rows = append(r.Rows, *row)
		l.Log("groups: %s", strings.Join(row.Cells(), ", "))
	}
	span := env.ReadUsage().Since(usage)
	r.Others = span.Share(span.Others)
	return r, nil
}

// measure makes the row of a cluster with n groups.
func (p *Groups) measure(ctx context.Context, l *Lab, n int) (row *GroupsRow, err error) {
	row = &GroupsRow{Groups: n}
	bed, err := p.open(ctx, l, n)
	if err != nil {
		return nil, err
	}
	var safety *result.Safety
	defer func() { err = bed.Close(safety, err) }()
	row.Founded = int64(bed.Founded)
	if err := p.calm(ctx); err != nil {
		return nil, err
	}
	if row.Rest, err = bed.Rest(ctx, p.Rest); err != nil {
		return nil, err
	}
	if err := p.load(ctx, l, bed, row); err != nil {
		return nil, err
	}
	if row.Killed, err = bed.Lose(ctx, false); err != nil {
		return nil, err
	}
	if err := p.calm(ctx); err != nil {
		return nil, err
	}
	if row.Silent, err = bed.Lose(ctx, true); err != nil {
		return nil, err
	}
	if safety, err = bed.Audit(ctx); err != nil {
		return nil, err
	}
	row.Safety = safety.Verdict
	return row, nil
}

func (p *Groups) open(ctx context.Context, l *Lab, groups int) (*bench.Bed, error) {
	c := l.Config
	c.Engine.Groups = groups
	return bench.OpenBed(ctx, c)
}

// calm leaves the nodes alone until each leads its share.
func (p *Groups) calm(ctx context.Context) error {
	select {
	case <-time.After(p.Calm):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// load drives the cluster and one with a single group in turns, A B, B A, ... The first pair warms both up.
func (p *Groups) load(ctx context.Context, l *Lab, bed *bench.Bed, row *GroupsRow) (err error) {
	single, err := p.open(ctx, l, 1)
	if err != nil {
		return err
	}
	var safety *result.Safety
	defer func() { err = single.Close(safety, err) }()
	beds := [2]*bench.Bed{single, bed}
	var rates [2][]float64
	var ratios, cpu []float64
	for i := 0; len(ratios) < p.Slices && i <= triesMost*p.Slices; i++ {
		var pair [2]bench.Slice
		for k := range pair {
			side := (i + k) % 2
			if pair[side], err = beds[side].Slice(ctx); err != nil {
				return err
			}
		}
		if i == 0 || min(pair[0].OpsPerSec, pair[1].OpsPerSec, pair[0].Cost.CPU, pair[1].Cost.CPU) <= 0 { // a slice may be too short for a machine that is busy
			continue
		}
		for side, s := range pair {
			rates[side] = append(rates[side], s.OpsPerSec)
		}
		ratios, cpu = append(ratios, pair[1].OpsPerSec/pair[0].OpsPerSec), append(cpu, pair[1].Cost.CPU/pair[0].Cost.CPU)
	}
	if row.Pairs = len(ratios); row.Pairs == 0 {
		return fmt.Errorf("nothing was acknowledged within --duration %s", l.Config.Load.Duration)
	}
	row.Ops, row.OpsOfOne = median(rates[1]), median(rates[0])
	row.Ratio = estimate(ratios)
	row.CPURatio = estimate(cpu)
	safety, err = single.Audit(ctx)
	return err
}

func median(values []float64) float64 { return stats.Median(slices.Sorted(slices.Values(values))) }

// triesMost is how many pairs are made for one that counts, at most.
const triesMost = 10

// estimate is the location of ratios, with its 95% interval, or with all of them if they are too few for that.
func estimate(ratios []float64) Ratio {
	logs := make([]float64, len(ratios))
	for i, r := range ratios {
		logs[i] = math.Log(r)
	}
	e := stats.Paired(logs, 0.95)
	if !e.Finite() {
		e.Lo, e.Hi = slices.Min(logs), slices.Max(logs)
	}
	return Ratio{math.Exp(e.Center), math.Exp(e.Lo), math.Exp(e.Hi)}
}

// KindGroups is the kind of a GroupsRecord.
const KindGroups = "groups"

// GroupsRecord is the outcome.
type GroupsRecord struct {
	Head
	Partial bool          `json:"partial"`
	Started time.Time     `json:"started"`
	Seed    uint64        `json:"seed"`
	Config  result.Config `json:"config"`
	Env     env.Info      `json:"env"`
	Others  float64       `json:"others"` // share of the processor time that other processes used meanwhile
	Rows    []GroupsRow   `json:"rows"`
}

// Ratio is the location of ratios with its 95% interval.
type Ratio struct {
	Center float64 `json:"p50"`
	Lo     float64 `json:"lo"`
	Hi     float64 `json:"hi"`
}

func (r Ratio) String() string { return fmt.Sprintf("%.2f (%.2f to %.2f)", r.Center, r.Lo, r.Hi) }

// GroupsRow is a number of groups. Durations are nanoseconds.
type GroupsRow struct {
	Groups  int        `json:"groups"`
	Founded int64      `json:"founded_ns"` // from the start of the nodes until all groups had leaders
	Rest    bench.Rest `json:"rest"`

	// Throughput, beside a cluster with one group that was driven in turns with this one.
	Pairs    int     `json:"pairs"`
	Ops      float64 `json:"ops_per_s"`
	OpsOfOne float64 `json:"ops_per_s_of_one"`
	Ratio    Ratio   `json:"ratio"`
	CPURatio Ratio   `json:"cpu_ratio"` // of the nodes' processor time for an operation

	Killed bench.Loss `json:"killed"` // a node's process
	Silent bench.Loss `json:"silent"` // a node stood still, as when its machine is gone
	Safety string     `json:"safety"`

	Error string `json:"error,omitempty"` // why there are no figures
}

// GroupsHead are the columns of the table, GroupsRow.Cells its rows.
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
func (r *GroupsRecord) Page() *table.Page {
	p := &table.Page{Name: "paxbench groups", Title: fmt.Sprintf("%d nodes on one machine, seed %d", r.Config.Nodes, r.Seed)}
	facts := (&result.Result{Config: r.Config, Env: r.Env}).Facts()
	p.Setup = append(p.Setup, table.Line{Name: "load", Text: facts[0][1]}, table.Line{Name: "machine", Text: facts[len(facts)-1][1]})
	t := table.Table{Head: GroupsHead}
	for i := range r.Rows {
		t.Add(r.Rows[i].Cells()...)
	}
	p.Add("", "", t)
	for _, line := range r.Notes() {
		p.Say("NOTE", "%s", line)
	}
	return p
}

// Cells are the row in the table.
func (r *GroupsRow) Cells() []string {
	switch {
	case r.Error != "":
		return append([]string{fmt.Sprint(r.Groups), "FAILED"}, slices.Repeat([]string{"-"}, len(GroupsHead)-2)...)
	case r.Safety == result.Violated:
		return append([]string{fmt.Sprint(r.Groups), "SAFETY VIOLATED"}, slices.Repeat([]string{"-"}, len(GroupsHead)-2)...)
	}
	back := func(l bench.Loss) string { return fmt.Sprintf("%s (%d)", result.Duration(l.Back), l.Led) }
	return []string{
		fmt.Sprint(r.Groups), result.Bytes(float64(r.Rest.Memory)), fmt.Sprintf("%.3f", r.Rest.Cores), result.Count(r.Ops), r.Ratio.String(), r.CPURatio.String(),
		back(r.Killed), back(r.Silent),
	}
}

// Notes say how to read the table, and what is wrong with it.
func (r *GroupsRecord) Notes() []string {
	notes := []string{
		"memory and cores are measured while the cluster is idle; memory is the maximum over the nodes, cores are the sum",
		"load alternated between each cluster and a cluster with 1 group; the ratios are medians with their 95% intervals",
		"failover time: from the loss of a node until all groups have a leader again; the number of groups that it led " +
			"is in brackets. Killed: its process exited. Hung: it stopped responding, as if its machine had failed",
	}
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

// othersNoted is the share of other processes from which on the record says that the machine was busy.
const othersNoted = 0.1
