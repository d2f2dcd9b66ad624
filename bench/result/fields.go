package result

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
)

// Field is one setting or fact from a record. It has several values if the record holds a list.
type Field struct {
	Name   string // dotted JSON path such as "disk.type", without any "_ns" suffix
	Values []string
}

func (f *Field) String() string { return strings.Join(f.Values, ", ") }

// Fields flattens the JSON form of v, which is a part of a record, into fields sorted by name. The values are formatted
// so that the corresponding flags accept them.
func Fields(v any) (all []Field) {
	text, err := json.Marshal(v)
	if err != nil {
		panic("BUG: result: " + err.Error())
	}
	var parts map[string]json.RawMessage
	if json.Unmarshal(text, &parts) == nil {
		for _, name := range slices.Sorted(maps.Keys(parts)) {
			for _, f := range Fields(parts[name]) {
				f.Name = strings.TrimSuffix(name+"."+f.Name, ".")
				if of, nanos := strings.CutSuffix(f.Name, "_ns"); nanos {
					d, _ := strconv.ParseInt(f.Values[0], 10, 64)
					f = Field{of, []string{time.Duration(d).String()}}
				}
				all = append(all, f)
			}
		}
		return all
	}
	var list []string
	if json.Unmarshal(text, &list) == nil {
		return []Field{{Values: list}}
	}
	var word string
	if json.Unmarshal(text, &word) != nil {
		word = string(text)
	}
	return []Field{{Values: []string{word}}}
}

// Differing returns one row for each field that differs among parts. A row holds the field's name followed by its value
// in each part, or "-" if that part lacks the field.
func Differing[T any](parts ...T) (rows [][]string) {
	values := map[string][]string{}
	for i, v := range parts {
		for _, f := range Fields(v) {
			if values[f.Name] == nil {
				values[f.Name] = slices.Repeat([]string{"-"}, len(parts))
			}
			values[f.Name][i] = f.String()
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if all := values[name]; slices.ContainsFunc(all, func(v string) bool { return v != all[0] }) {
			rows = append(rows, append([]string{name}, all...))
		}
	}
	return rows
}

// notCompared lists the fields that Differences ignores, because they change with every run.
var notCompared = []string{"seed", "env.disk.free_bytes", "env.disk.path", "env.steal", "env.others", "env.throttled"}

// Differences returns the settings and the properties of the machine and build that differ among the runs. The rows
// have the same form as in Differing.
func Differences(runs ...*Result) [][]string {
	all := make([]any, len(runs))
	for i, r := range runs {
		all[i] = r.Circumstances()
	}
	return slices.DeleteFunc(Differing(all...), func(row []string) bool { return slices.Contains(notCompared, row[0]) })
}

// Circumstances returns the run's settings, environment and seed as one value, to be passed to Fields.
func (r *Result) Circumstances() any {
	return struct {
		*Config
		Env  *env.Info `json:"env"`
		Seed uint64    `json:"seed"`
	}{&r.Config, &r.Env, r.Seed}
}
