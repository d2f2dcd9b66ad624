package result

import (
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// noteFigures lists the names that Result.Figures may hold.
var noteFigures = []string{"stolen_share", "others_share", "idle_share", "drift_share", "settled_ns", "catch_up_ns",
	"generator_process_cores", "generator_ops", "generator_lag_p99_ns", "skew_ns", "lease_reads", "lease_lapses",
	"takeover_ns", "hole_ns", "ballots_per_batch", "auxiliary_engaged", "auxiliary_fsyncs_per_op", "log_slots",
	"log_submissions", "log_trimmed", "log_holes", "chosen_slots", "livelock_duels", "livelock_slots"}

// measuresZero reports whether a 0 at the given path is a measured value. If not, it stands for a missing figure.
func (r *Result) measuresZero(path string) bool {
	own := !r.Config.foreign()
	switch part, field, _ := strings.Cut(path, "."); part {
	case "store", "instances", "errors", "figures":
		return field != "generator_lag_p99_ns" && field != "hole_ns"
	case "throughput":
		return !strings.HasPrefix(field, "longest_gap") && (own || field != "resent" && field != "busy")
	case "faults":
		return field != "caught_up_ns" && !strings.Contains(field, "response_ns") &&
			(field != "extra_latency_ns" || !slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.RateBefore == 0 }))
	case "nodes", "stale", "takeovers": // the peaks, learn_ns and the samples may lack a reading
		return own && !strings.HasSuffix(field, "_max") && !strings.Contains(field, ".")
	case "write_latency_ns": // the network stages come from a probe, which may not have run
		return r.Breakdown.Mean != 0 && field != "network" && field != "reply"
	case "safety": // for another system, the audit sees only the last value of each key
		s := &r.Safety
		return s.Verdict != Unchecked && (own || field == "lost" || field == "wrong" || field == "unknown") &&
			!(field == "duplicated" && s.Incomplete) && !(field == "history.behind" && s.History.Stale == 0)
	}
	return r.Env.OS == "linux" && slices.Contains([]string{"env.steal_ns", "env.others_ns", "env.throttled_ns"}, path)
}

// notFigures lists the parts of a record that an objective cannot name. A percentile under latency_ns has a name of its
// own, which checks that there were enough operations.
var notFigures = []string{"schema_version", "config", "seed", "timeout_ns", "latency_ns", "slos", "intervals", "gaps"}

// fromNodes matches the paths of the figures that come from the nodes' counters.
var fromNodes = regexp.MustCompile(`^(nodes|stale|takeovers|instances|figures\.(lease|takeover|hole|ballots|auxiliary))`)

// moreIsBetter matches the paths of the figures that count useful work. All others are times, costs or failures.
var moreIsBetter = regexp.MustCompile(
	`(ops_per_s|ops|_ns\.count|hits|updates|inserts|ended_during|acked|commands|lease_reads|idle_share)$`)

// numbersOf returns a function that reads the numbers at a dotted path in the JSON record, or nil if there are none.
func numbersOf(path string) func(*Result) []float64 {
	if name, ok := strings.CutPrefix(path, "figures."); ok && slices.Contains(noteFigures, name) {
		return func(r *Result) []float64 { return numbersAt(reflect.ValueOf(r.Figures[name]), nil) }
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
	return func(r *Result) []float64 {
		all := numbersAt(reflect.ValueOf(r), fields)
		if all == nil && (keys[0] == "errors" || keys[0] == "takeovers" && r.Config.Mode == "multi") {
			return []float64{0} // a record omits these if nothing happened
		}
		return all
	}
}

// figure returns the metric for the number at a dotted path in the JSON record, or nil if there is no such figure. In a
// list, such as the nodes, it takes the highest value if upper is true, and otherwise the lowest.
func figure(path string, upper bool) *Metric {
	if path == "nodes.cores" {
		return figure("nodes.cpu_ns", upper).per(Number, (*Result).nodeSpan)
	}
	numbers, m := numbersOf(path), &Metric{Name: path}
	switch {
	case numbers == nil:
		return nil
	case strings.Contains(path, "_ns") && !strings.HasSuffix(path, ".count"):
		m.Unit = Nanoseconds
	case strings.Contains(path, "bytes") && path != "busiest_link.bytes_per_written_byte":
		m.Unit = Size
	case path == "busiest_link.utilization" || strings.HasSuffix(path, "_share"):
		m.Unit = Share
	}
	m.Higher = moreIsBetter.MatchString(path)
	m.NeedsFault = path == "figures.catch_up_ns" || strings.HasPrefix(path, "faults.")
	if strings.HasPrefix(path, "write_latency_ns.") {
		m.whole = func(r *Result) int64 { return r.Breakdown.Mean }
	}
	m.value = func(r *Result) (float64, string) {
		values := numbers(r)
		switch {
		case len(values) == 0 || !r.measuresZero(path) && slices.Contains(values, 0):
			return 0, "the record has no such figure"
		case fromNodes.MatchString(path) && len(r.Nodes) < r.Config.Nodes:
			return 0, "a node did not report"
		case upper:
			return slices.Max(values), ""
		}
		return slices.Min(values), ""
	}
	return m
}

// per returns the metric m divided by a duration of the run.
func (m *Metric) per(u Unit, whole func(*Result) int64) *Metric {
	return &Metric{Name: m.Name, Unit: u, value: func(r *Result) (float64, string) {
		v, unmeasured := m.value(r)
		return v / float64(max(whole(r), 1)), unmeasured
	}}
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
		if ranked := withRanks(v.Interface()); ranked != nil {
			v = reflect.ValueOf(ranked)
		}
		field, _ := v.FieldByIndexErr(fields[0]) // invalid if an embedded pointer is nil
		return numbersAt(field, fields[1:])
	default:
		if all = []float64{v.Convert(reflect.TypeFor[float64]()).Float()}; all[0] == Never {
			all[0] = math.MaxInt64
		}
	}
	return all
}
