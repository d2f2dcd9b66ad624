package result

import (
	"math"
	"reflect"
	"slices"
	"strings"
)

// measuresZero reports whether a 0 at the given path is a measured value. If not, it stands for a missing figure.
func (r *Result) measuresZero(path string) bool {
	switch part, field, _ := strings.Cut(path, "."); part {
	case "throughput", "store", "instances", "takeovers", "faults":
		return field != "caught_up_ns"
	case "nodes", "stale": // other systems report only some of these
		return !r.Config.foreign()
	case "write_latency_ns": // the network stages come from a probe, which may not have run
		return r.Breakdown.Mean != 0 && field != "network" && field != "reply"
	case "safety": // in other systems, repeated writes leave no trace, and the audit sees no replicas or log
		return r.Safety.Verdict != Unchecked && field != "replicas" &&
			!(r.Config.foreign() && (field == "duplicated" || field == "history.calls"))
	case "env":
		return r.Env.OS == "linux" && !r.Config.elsewhere() &&
			(field == "steal_ns" || field == "others_ns" || field == "throttled_ns")
	}
	return false
}

// notFigures lists the parts of a record that an objective cannot name. A percentile under latency_ns has a name of its
// own, which checks that there were enough operations.
var notFigures = []string{"schema_version", "config", "seed", "latency_ns", "slos", "intervals"}

// figure returns the metric for the number at a dotted path in the JSON record, or nil if there is no such figure. In a
// list, such as the nodes, it takes the highest value if upper is true, and otherwise the lowest.
func figure(path string, upper bool) *metric {
	if path == "nodes.cores" { // the report prints the CPU time in this unit
		return &metric{path, inNumbers, func(r *Result) (float64, string) {
			nanos, unmeasured := figure("nodes.cpu_ns", upper).value(r)
			return nanos / float64(max(r.nodeSpan(), 1)), unmeasured
		}}
	}
	keys := strings.Split(path, ".")
	var fields [][]int
	t := reflect.TypeFor[Result]()
	for _, key := range keys {
		if slices.Contains(notFigures, keys[0]) || t.Kind() != reflect.Struct {
			return nil
		}
		all := reflect.VisibleFields(t)
		i := slices.IndexFunc(all, func(f reflect.StructField) bool {
			return key != "" && strings.Split(f.Tag.Get("json"), ",")[0] == key
		})
		if i < 0 {
			return nil
		}
		fields, t = append(fields, all[i].Index), all[i].Type
		if t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
			t = t.Elem()
		}
	}
	if !t.ConvertibleTo(reflect.TypeFor[float64]()) {
		return nil
	}
	m := &metric{name: path}
	switch {
	case strings.Contains(path, "_ns") && !strings.HasSuffix(path, ".count"):
		m.unit = inNanos
	case strings.Contains(path, "bytes") && path != "busiest_link.bytes_per_written_byte":
		m.unit = inBytes
	case path == "busiest_link.utilization":
		m.unit = inShare
	}
	m.value = func(r *Result) (float64, string) {
		values := numbersAt(reflect.ValueOf(r), fields)
		if path == "errors.count" && len(values) == 0 {
			return 0, ""
		}
		if len(values) == 0 || !r.measuresZero(path) && slices.Contains(values, 0) {
			return 0, "the record has no such figure"
		} else if upper {
			return slices.Max(values), ""
		}
		return slices.Min(values), ""
	}
	return m
}

// numbersAt follows a path of fields from v, through pointers and every element of a list. It returns Never as the
// longest time.
func numbersAt(v reflect.Value, fields [][]int) (all []float64) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Invalid:
	case reflect.Slice:
		for _, item := range v.Seq2() {
			all = append(all, numbersAt(item, fields)...)
		}
	case reflect.Struct:
		field, _ := v.FieldByIndexErr(fields[0]) // invalid if an embedded pointer is nil
		return numbersAt(field, fields[1:])
	default:
		if all = []float64{v.Convert(reflect.TypeFor[float64]()).Float()}; all[0] == Never {
			all[0] = math.MaxInt64
		}
	}
	return all
}
