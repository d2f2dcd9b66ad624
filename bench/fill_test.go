package bench

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// TestReadsFindValues checks that a run fills the store before it measures reads, and that the result shows if the
// reads found their keys. Reads of an empty store would give misleading figures.
func TestReadsFindValues(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Cluster, c.Nodes, c.Engine.Groups = InProc, 1, 3
	c.Load.Reads, c.Load.Warmup = 1, 0
	byCount(&c)
	keys := uint64(c.Load.Keys)
	r := mustRun(t, c)
	want := result.Store{Full: true, Filled: keys, Hits: uint64(r.Latency.Response.Count)}
	if *r.Store != want || r.Safety.Acked != keys {
		t.Errorf("store %+v, want %+v; %d writes were audited", *r.Store, want, r.Safety.Acked)
	}
	c.Fill = FillNever
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if want := (result.Store{Misses: uint64(r.Latency.Response.Count)}); *r.Store != want || !r.StartedEmpty() {
		t.Errorf("without filling: store %+v, want %+v", *r.Store, want)
	}
}

// described returns the report's header and the Go benchmark output for a run with the settings c.
func described(t *testing.T, c Config) (header, bench string) {
	r := &result.Result{Config: c.Recorded()}
	var b strings.Builder
	if err := r.GoBench(&b); err != nil {
		t.Fatal(err)
	}
	header = r.Title()
	for _, f := range r.Facts() {
		header += "; " + f[1]
	}
	return header, b.String()
}

// TestSettingsAreNamed checks that changing a setting changes the report's header and the Go benchmark output.
// Otherwise two different runs would look alike, and benchstat would merge them. It also checks that a setting that has
// no effect is not shown.
func TestSettingsAreNamed(t *testing.T) {
	base := DefaultConfig()
	base.Engine.Mode, base.Load.Rate, base.Load.Reads, base.Load.Values.Sizes = "basic", 100, 0.5, load.FixedSize(64)
	changes := map[string]func(*Config){
		"encrypt":      func(c *Config) { c.Encrypt = true },
		"fill":         func(c *Config) { c.Fill = FillNever },
		"generators":   func(c *Config) { c.Generators = 2 },
		"one-node":     func(c *Config) { c.Load.OneNode = true },
		"conflict":     func(c *Config) { c.Load.Conflict.On = true },
		"warmup":       func(c *Config) { c.Load.Warmup = time.Second },
		"settle":       func(c *Config) { c.Load.Settle = time.Second },
		"ops":          func(c *Config) { c.Load.Ops = 7 },
		"history-keys": func(c *Config) { c.Load.HistoryKeys = 0 },
		"arrival":      func(c *Config) { c.Load.Arrival = load.Poisson },
		"read-mode":    func(c *Config) { c.Load.ReadMode = load.ReadStale },
		"value-ratio":  func(c *Config) { c.Load.Values.Ratio = 0.5 },
	}
	for field := range reflect.TypeFor[cluster.Settings]().Fields() { // includes any setting that is added later
		changes[field.Name] = func(c *Config) {
			switch v := reflect.ValueOf(&c.Engine).Elem().FieldByIndex(field.Index); {
			case field.Name == "StateMachine":
				v.SetString("null")
				c.Load.SM = load.Null
			case v.Kind() == reflect.Bool:
				v.SetBool(true)
			case v.CanInt():
				v.SetInt(2*v.Int() + 2)
				c.Load.Groups = c.Engine.Groups
			default:
				v.SetString("3")
			}
		}
	}
	header, bench := described(t, base)
	for name, change := range changes {
		c := base
		change(&c)
		if h, b := described(t, c); h == header || b == bench {
			t.Errorf("%s is not named: %s\n%s", name, h, b)
		}
	}

	c := DefaultConfig()
	if header, _ = described(t, c); strings.Contains(header, "--") {
		t.Errorf("a default is named as if it had been changed: %s", header)
	}
	c.Engine.StateMachine, c.Load.SM = "null", load.Null
	want := c.Recorded()
	c.Fill, c.Engine.Backoff, c.Load.Keys, c.Load.Values.Ratio = FillAlways, "none", 7, 0.5
	c.Load.Arrival, c.Load.ReadMode = load.Poisson, load.ReadLease
	if got := c.Recorded(); !reflect.DeepEqual(got, want) {
		t.Errorf("settings without effect are recorded: %v", result.Differing(got, want))
	}
}
