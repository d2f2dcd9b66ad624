package main

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// hog keeps every CPU busy until this process or the process pid ends.
func hog(pid int) {
	for range runtime.NumCPU() {
		go func() {
			for syscall.Kill(pid, 0) == nil {
			}
		}()
	}
}

// rates counts the runs of each test, by package and name.
type rates map[string]struct{ failed, runs int }

func (r rates) count(p, t *unit, failed int) {
	name := short(p.name) + " " + t.name
	r[name] = struct{ failed, runs int }{r[name].failed + failed, r[name].runs + 1}
}

// printRates prints the failure rate of each test, the highest last.
func (r *report) printRates() {
	rate := func(name string) float64 { return float64(r.rates[name].failed) / float64(r.rates[name].runs) }
	r.say("\n==== failure rates ====\n")
	for _, name := range slices.SortedFunc(maps.Keys(r.rates), func(a, b string) int {
		return cmp.Or(cmp.Compare(rate(a), rate(b)), strings.Compare(a, b))
	}) {
		r.say("%5.1f%%  %d/%d  %s\n", 100*rate(name), r.rates[name].failed, r.rates[name].runs, name)
	}
}
