package result

import (
	"math"
	"reflect"
	"slices"
	"strings"
)

// figureParts lists the parts of a record that hold figures. It maps each to whether 0 is a measured value in it;
// elsewhere, 0 also stands for a figure that was not measured.
var figureParts = map[string]bool{"throughput": true, "faults": true, "nodes": true, "store": true, "instances": true,
	"takeovers": true, "write_latency_ns": true, "stages_ns": false, "cost_per_op": false,
	"busiest_link": false, "limits": false, "hosts": false, "generator_cores": false}

// figure returns the metric for the number at a dotted path in the JSON record, or nil if there is no such figure. In a
// list, such as the nodes, it takes the highest value if upper is true, and otherwise the lowest.
func figure(path string, upper bool) *metric {
	keys := strings.Split(path, ".")
	zeroCounts, ok := figureParts[keys[0]]
	var fields [][]int
	t := reflect.TypeFor[Result]()
	for _, key := range keys {
		if t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
			t = t.Elem()
		}
		if !ok || t.Kind() != reflect.Struct {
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
		// The nodes of other systems report only some of their figures.
		// A write's network stages come from a probe, which may not have run.
		unprobed := path == "write_latency_ns.network" || path == "write_latency_ns.reply"
		zeroCounts := zeroCounts && !unprobed && path != "faults.caught_up_ns" && !(keys[0] == "nodes" && r.Config.foreign()) &&
			!(keys[0] == "write_latency_ns" && r.Breakdown.Mean == 0)
		if len(values) == 0 || !zeroCounts && slices.Contains(values, 0) {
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
