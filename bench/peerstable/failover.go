package peerstable

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/table"
)

// Failover is all that a run of failover measured.
type Failover struct {
	Head
	Config  FailoverConfig `json:"config"`
	Env     env.Info       `json:"env"`
	Engines []Engine       `json:"engines"`
	Trials  []Trial        `json:"trials"`
	Invalid []Invalid      `json:"invalid"`
}

type FailoverConfig struct {
	Trials   int     `json:"trials"` // per engine and kind of timeouts
	Replicas int     `json:"replicas"`
	Rate     float64 `json:"commands_per_s"`
	GOGC     int     `json:"gogc"`
}

type Trial struct {
	Round       int    `json:"round"`
	Engine      string `json:"engine"`
	Fast        bool   `json:"fast"`           // equal fast timeouts; otherwise the engine's settings of the throughput runs
	Unavailable int64  `json:"unavailable_ns"` // from the kill to the first command acknowledged by the next leader
	Acked       uint64 `json:"acked"`          // all of them applied by the survivors
}

// The timeouts that a trial with Fast asks of every engine.
const (
	FastTick      = 5 * time.Millisecond
	FastElection  = 30 * FastTick
	FastHeartbeat = 3 * FastTick
)

// Markdown is the table of both kinds of timeouts.
func (rec *Failover) Markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%d replicas, one process each; the leader's process is killed under %g commands/s; unavailable: from the kill to the first command that the next leader acknowledges. %d trials each, engines taking turns. %s; %s.\n",
		rec.Config.Replicas, rec.Config.Rate, rec.Config.Trials, machine(&rec.Env), rec.Started.Format(time.DateOnly))
	for _, fast := range []bool{false, true} {
		title := "timeouts of the throughput runs (paxbench 300-600 ms; etcd raft and dragonboat 500-1000 ms; hashicorp its default, 1-2 s)"
		if fast {
			title = fmt.Sprintf("equal timeouts: election %s to %s, heartbeat %s", FastElection, 2*FastElection, FastHeartbeat)
		}
		t := table.Table{Head: []string{"engine", "trials", "lowest", "median", "90%", "highest"}}
		for _, e := range rec.Engines {
			if v := slices.Sorted(slices.Values(rec.of(e.Name, fast))); len(v) > 0 {
				t.Add(e.Name, fmt.Sprint(len(v)), nanos(v[0]), nanos(median(v)), nanos(v[len(v)*9/10]), nanos(v[len(v)-1]))
			}
		}
		fmt.Fprintf(&b, "\n**%s**\n\n%s", title, t.Markdown())
	}
	b.WriteString("\n")
	for _, v := range rec.Invalid {
		fmt.Fprintf(&b, "- %s\n", table.Escape(v.String()))
	}
	return b.String()
}

// Median is how long an engine took to acknowledge again, as the median of its trials in nanoseconds: with equal timeouts of all engines
// (fast), or with the settings of the throughput runs.
func (rec *Failover) Median(engine string, fast bool) (unavailable int64, trials int) {
	v := rec.of(engine, fast)
	return int64(median(v)), len(v)
}

// of are an engine's times without a leader.
func (rec *Failover) of(engine string, fast bool) (v []float64) {
	for _, t := range rec.Trials {
		if t.Engine == engine && t.Fast == fast {
			v = append(v, float64(t.Unavailable))
		}
	}
	return v
}
