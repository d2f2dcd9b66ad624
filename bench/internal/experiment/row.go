package experiment

import (
	"fmt"
	"maps"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// SweepRow is one run of an experiment. The measurements are zero if the run violated safety or failed. A failure also
// sets Error.
type SweepRow struct {
	Settings []Setting      `json:"settings"`
	Repeat   int            `json:"repeat"`
	File     string         `json:"file"`
	Recorded bool           `json:"recorded"` // the result was loaded from an existing file
	Error    string         `json:"error,omitempty"`
	Validity string         `json:"validity,omitempty"`
	Reasons  []string       `json:"reasons,omitempty"`
	Codes    []reason.Code  `json:"codes,omitempty"` // see result.Validity
	Safety   string         `json:"safety,omitempty"`
	SLOsMet  *bool          `json:"slos_met,omitempty"`
	Ops      float64        `json:"ops_per_s"`
	Response result.Latency `json:"response_ns"`
	Cost     result.Cost    `json:"cost_per_op"`
	System   *result.System `json:"system,omitempty"`
	Partial  bool           `json:"partial,omitempty"` // the run was interrupted, so the summaries leave it out
	// More holds the figures that have no field of their own, under the keys of Summary.Figures. That includes the
	// percentiles that unanswered operations have raised, because Response covers only the answered ones.
	More map[string]float64 `json:"more,omitempty"`

	// Run is the full record, from which the other fields follow. It is nil if the run failed. An old or very large
	// record only names the file.
	Run *result.Result `json:"run,omitempty"`
}

// Why returns the validity of the row's run, with the reasons why it is invalid.
func (r *SweepRow) Why() *result.Validity {
	return &result.Validity{Verdict: r.Validity, Reasons: r.Reasons, Codes: r.Codes}
}

func (r *SweepRow) set(run *result.Result) {
	r.Run = run
	r.Validity = run.Validity.Verdict
	r.Reasons = run.Validity.Reasons
	r.Safety = run.Safety.Verdict
	r.Codes = run.Validity.Codes
	r.System = run.System
	if run.Violates() {
		r.Safety = result.Violated
		return
	}
	r.Ops = run.Throughput.OpsPerSec
	r.Response = run.Latency.Response
	r.Cost = run.Cost
	r.Partial = run.Partial
	r.More = figuresOf(run)
	for key, v := range r.inFields() {
		if r.More[key] == v {
			delete(r.More, key)
		}
	}
	if len(run.SLOs) > 0 {
		met := run.Met()
		r.SLOsMet = &met
	}
}

func (r *SweepRow) summary() string {
	if r.outcome() == result.Violated {
		return "SAFETY VIOLATED"
	}
	return fmt.Sprintf("%s ops/s, p99 %s, %s", result.Count(r.Ops), result.Duration(r.Run.Ranked("response").P99),
		r.words())
}

// words returns the row's outcome as a report shows it.
func (r *SweepRow) words() string {
	if r.outcome() == result.Invalid && r.Why().Disturbed() {
		return "disturbed"
	}
	return sweepWords[r.outcome()]
}

// Failed is the outcome of a point without a measurement.
const Failed = "failed"

// outcome returns the most severe verdict that applies to the row.
func (r *SweepRow) outcome() string {
	switch {
	case r.Safety == result.Violated:
		return result.Violated
	case r.Error != "":
		return Failed
	case r.Validity == result.Invalid:
		return result.Invalid
	case r.SLOsMet != nil && !*r.SLOsMet:
		return result.Missed
	}
	return result.OK
}

// sweepWords maps each outcome to its label in the table.
var sweepWords = map[string]string{
	Failed: "FAILED", result.Violated: "SAFETY VIOLATED", result.Invalid: "invalid", result.Missed: "SLO missed",
	result.OK: "ok",
}

// figuresOf returns every figure that a run measured, under the keys of Summary.Figures.
func figuresOf(r *result.Result) map[string]float64 {
	all := map[string]float64{}
	for _, m := range result.Metrics() {
		if v, ok := m.Of(r); ok {
			all[m.Key] = min(v, noAnswer)
		}
	}
	for _, c := range r.Classes {
		all[c.Label()+classSuffix] = float64(c.Ranked().P50)
	}
	return all
}

// inFields returns the figures that have a field of their own in the row's JSON form.
func (r *SweepRow) inFields() map[string]float64 {
	all := figuresOf(&result.Result{Throughput: result.Throughput{OpsPerSec: r.Ops},
		Latency: result.Latencies{Response: r.Response}, Cost: r.Cost})
	for key := range figuresOf(&result.Result{}) { // a count reads 0 if its field is missing
		delete(all, key)
	}
	all[FigureOps] = r.Ops
	return all
}

// Figures returns the row's figures under the keys of Summary.Figures. It returns nil if the run failed, violated safety
// or was interrupted.
func (r *SweepRow) Figures() map[string]float64 {
	if r.Validity == "" || r.Safety == result.Violated || r.Partial {
		return nil
	}
	all := r.inFields()
	maps.Copy(all, r.More)
	if _, known := all[FigureOutage]; !known && all[FigureUnavailable] > 0 { // a record of v0.3.0 or earlier
		all[FigureOutage] = max(all[FigureUnavailable], all[FigureGap])
	}
	return all
}

// affects reports whether a disturbance affected the row's figure with the given key.
func (r *SweepRow) affects(key string) bool { return metricOf(key).Disturbed(r.Why()) }

// name returns the settings that identify the row's combination.
func (r *SweepRow) name() string { return (&Point{Settings: r.Settings}).String() }

// RowsOf returns a row for each run of an experiment. It returns nil for a search and a scenario, which keep no runs.
func RowsOf(record Record) []SweepRow {
	switch r := record.(type) {
	case *SweepRecord:
		return r.Rows
	case *RepeatRecord:
		return rowsOf(r.Runs)
	case *compare.Report:
		return append(rowsOf(r.RecordsA, Setting{"side", "A"}), rowsOf(r.RecordsB, Setting{"side", "B"})...)
	case *GroupsRecord:
		return SweepOf(r.Runs).Rows
	}
	if run := RunOf(record); run != nil {
		return rowsOf([]*result.Result{run})
	}
	return nil
}

// rowsOf returns the rows for the rounds of one configuration.
func rowsOf(runs []*result.Result, settings ...Setting) (rows []SweepRow) {
	for i, run := range runs {
		rows = append(rows, SweepRow{Settings: settings, Repeat: i + 1})
		rows[i].set(run)
	}
	return rows
}
