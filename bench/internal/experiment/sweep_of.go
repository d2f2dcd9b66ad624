package experiment

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
)

// SweepOf arranges runs as a sweep over the settings in which they differ. Runs with the same settings, build and kind of
// machine are the rounds of one combination.
func SweepOf(runs []*result.Result) *SweepRecord {
	type circumstances struct {
		*result.Config
		Build   string `json:"build"`
		Machine int    `json:"machine"`
	}
	var all []circumstances
	var machines []string
	for _, run := range runs {
		kind := fmt.Sprint(run.Env.Kind())
		machines = distinct(append(machines, kind))
		build := fmt.Sprintf("%.12s", cmp.Or(run.Env.Build, run.Env.Commit))
		all = append(all, circumstances{&run.Config, build, slices.Index(machines, kind) + 1})
	}
	varied := slices.DeleteFunc(result.Differing(all...), func(field []string) bool { return followsSystem(field, runs) })
	r := &SweepRecord{Head: Head{schemaVersion, KindSweep}, Rows: rowsOf(runs)}
	seen := map[string]int{}
	for i := range r.Rows {
		row := &r.Rows[i]
		for _, field := range varied {
			row.Settings = append(row.Settings, settingOf(field[0], field[1+i]))
		}
		seen[row.name()]++
		row.Repeat = seen[row.name()]
	}
	r.Summaries = summarize(r.Rows)
	return r
}

// followsSystem reports whether a row of result.Differing differs only because other systems lack that setting.
func followsSystem(field []string, runs []*result.Result) bool {
	var own []string
	for i, value := range field[1:] {
		if runs[i].Config.System == "" {
			own = append(own, value)
		} else if !slices.Contains([]string{"-", "", "0", "0s"}, value) {
			return false
		}
	}
	return len(distinct(own)) == 1 && field[0] != "faults"
}

// settingOf spells a field of a record like its flag.
func settingOf(field, value string) Setting {
	name := strings.ReplaceAll(strings.TrimPrefix(field, "extra."), "_", "-")
	if name == "faults" {
		name = "fault"
	}
	if value == "-" {
		value = cmp.Or(omittedValues[name], "default")
	}
	return Setting{name, value}
}

// omittedValues holds what it means that a record omits a setting.
var omittedValues = map[string]string{"fault": "none", "system": bench.Own, "groups": "1"}
