package commands

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/result"
)

// A gateList is the value of --gate. See compare.Options for its fields.
type gateList struct {
	names      []string
	thresholds map[string]float64
}

// parseGates parses a list such as "throughput,p99=10%,wal_bytes=any".
func parseGates(text string) (gateList, error) {
	g := gateList{thresholds: map[string]float64{}}
	for entry := range strings.SplitSeq(text, ",") {
		name, limit, hasLimit := strings.Cut(entry, "=")
		name = strings.TrimSpace(name)
		m, err := parseMetric(name)
		if name == compare.Occupancy && hasLimit {
			m = result.Metric{Name: name, Higher: true}
		} else if err != nil {
			return g, err
		}
		if !hasLimit {
			g.names = append(g.names, m.Name)
			continue
		}
		threshold, err := parseThreshold(m, strings.TrimSpace(limit))
		if err != nil {
			return g, err
		}
		if earlier, twice := g.thresholds[m.Name]; twice && earlier != threshold {
			return g, fmt.Errorf("%s has two thresholds; remove one", m.Name)
		}
		g.thresholds[m.Name] = threshold
	}
	return g, nil
}

// parseThreshold requires the percent sign, because 5 could mean 5%, five times, or five allocations.
func parseThreshold(m result.Metric, text string) (float64, error) {
	if text == "any" {
		return math.Inf(1), nil
	}
	number, isPercent := strings.CutSuffix(text, "%")
	v, err := strconv.ParseFloat(number, 64)
	inRange := v >= 0 && !math.IsInf(v, 0)
	if err != nil || !isPercent || !inRange {
		return 0, fmt.Errorf("%q is not a threshold; say how much worse B may be, as in %s=10%% or %[2]s=any", text, m.Name)
	}
	if m.Higher && v >= 100 {
		return 0, fmt.Errorf("%s cannot fall by more than %s; give less than 100%%, or %[1]s=any", m.Name, text)
	}
	return v / 100, nil
}

// metrics returns the named metrics that the runs must measure.
func (g gateList) metrics() (all []result.Metric) {
	for _, name := range slices.Concat(g.names, slices.Sorted(maps.Keys(g.thresholds))) {
		if m, err := result.ParseMetric(name); err == nil && !math.IsInf(g.thresholds[name], 1) {
			all = append(all, m)
		}
	}
	return all
}
