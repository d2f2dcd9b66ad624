package peerstable

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/internal/render"
)

// Failover is the record of the failover comparison, in which each engine's leader is killed repeatedly.
type Failover struct {
	Head
	Config  FailoverConfig `json:"config"`
	Env     env.Info       `json:"env"`
	Engines []Engine       `json:"engines"`
	Trials  []Trial        `json:"trials"`
	Invalid []Invalid      `json:"invalid"`
}

// FailoverConfig holds the settings of a failover comparison.
type FailoverConfig struct {
	Trials   int     `json:"trials"` // trials per engine and per set of timeouts
	Replicas int     `json:"replicas"`
	Rate     float64 `json:"commands_per_s"`
	GOGC     int     `json:"gogc"`
}

// Trial is the measurement of one failover of one engine.
type Trial struct {
	Round  int    `json:"round"`
	Engine string `json:"engine"`
	// Fast is true if all engines used the same short timeouts, and false if each used its settings from the throughput
	// runs.
	Fast        bool   `json:"fast"`
	Unavailable int64  `json:"unavailable_ns"` // time from the kill until the new leader acknowledges a command
	Acked       uint64 `json:"acked"`          // acknowledged commands; the surviving replicas applied them all
}

// These are the timeouts that every engine uses when Trial.Fast is set.
const (
	FastTick      = 5 * time.Millisecond
	FastElection  = 30 * FastTick
	FastHeartbeat = 3 * FastTick
)

// Markdown returns the record as Markdown, with one table for each set of timeouts.
func (rec *Failover) Markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%d replicas, one process each. The leader's process is killed under a load of %g commands/s. "+
		"The tables show the time from the kill until the new leader acknowledges a command. "+
		"Each engine ran %d trials, interleaved with the other engines. Machine: %s. Recorded on %s.\n",
		rec.Config.Replicas, rec.Config.Rate, rec.Config.Trials, machine(&rec.Env), rec.Started.Format(time.DateOnly))
	for _, fast := range []bool{false, true} {
		title := "timeouts of the throughput runs (paxbench 300-600 ms; etcd raft and dragonboat 500-1000 ms; hashicorp raft 1-2 s, its default)"
		if fast {
			title = fmt.Sprintf("equal timeouts: election %s to %s, heartbeat %s", FastElection, 2*FastElection,
				FastHeartbeat)
		}
		t := render.Table{Head: []string{"engine", "trials", "min", "median", "p90", "max"}}
		for _, e := range rec.Engines {
			if v := slices.Sorted(slices.Values(rec.times(e.Name, fast))); len(v) > 0 {
				t.Add(e.Name, fmt.Sprint(len(v)), nanos(v[0]), nanos(median(v)), nanos(v[len(v)*9/10]),
					nanos(v[len(v)-1]))
			}
		}
		fmt.Fprintf(&b, "\n**%s**\n\n%s", title, t.Markdown())
	}
	b.WriteString("\n")
	for _, v := range rec.Invalid {
		fmt.Fprintf(&b, "- %s\n", render.EscapeMarkdown(v.String()))
	}
	return b.String()
}

// times returns an engine's failover times in nanoseconds.
func (rec *Failover) times(engine string, fast bool) (v []float64) {
	for _, t := range rec.Trials {
		if t.Engine == engine && t.Fast == fast {
			v = append(v, float64(t.Unavailable))
		}
	}
	return v
}
