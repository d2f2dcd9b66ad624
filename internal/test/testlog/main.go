// Command testlog makes the output of 'go test -json' readable as it arrives. It prints a line for each finished
// package, a failed test's assertions followed by the end of its log, and the running tests after ten quiet seconds.
// At the end it repeats the failures, because CI systems often show only the end of a long log.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"
)

func main() {
	r := newReport(os.Stdout)
	flag.BoolVar(&r.verbose, "v", false, "name each test")
	flag.BoolVar(&r.logs, "logs", false, "print all that the tests log")
	flag.IntVar(&r.stress, "stress", 0, "keep the CPUs busy while the process with this ID runs, and print failure rates")
	flag.Parse()
	if r.stress != 0 {
		hog(r.stress)
	}
	signal.Ignore(os.Interrupt) // ^C stops go test, and we must still report its results
	lines := make(chan string)
	go func() {
		defer close(lines)
		for in := bufio.NewReader(os.Stdin); ; {
			line, err := in.ReadString('\n')
			if line != "" {
				lines <- strings.TrimSuffix(line, "\n")
			}
			if err != nil {
				return
			}
		}
	}()
	r.follow(lines, time.Tick(time.Second))
}

// quiet is how long the output may pause before a progress line is printed.
const quiet = 10 * time.Second

// event is a line of `go test -json` (go doc test2json, go help buildjson).
type event struct {
	Action, Package, ImportPath, Test, Output, FailedBuild string
	Elapsed                                                float64 // seconds
}

// report tracks the running and finished packages.
type report struct {
	w             io.Writer
	verbose, logs bool
	stress        int
	rates         rates
	begin         time.Time
	said          time.Time // when the last line was printed

	running                        []*unit // packages, in the order of their start
	failed                         strings.Builder
	names                          strings.Builder // a line for each failed package
	builds                         []*unit
	packages, broken, tests, fails int
}

// unit is a running package, top-level test or build.
type unit struct {
	name  string
	since time.Time
	output
	tests []*unit // a package's running tests
	fails []string

	paused bool // a parallel test waits for its turn
}

func newReport(w io.Writer) *report {
	now := time.Now()
	return &report{w: w, rates: rates{}, begin: now, said: now}
}

// follow reads lines until there are no more.
func (r *report) follow(lines <-chan string, tick <-chan time.Time) {
	for {
		select {
		case line, ok := <-lines:
			if !ok {
				r.end()
				return
			}
			var e event
			if json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
				r.say("%s\n", line) // a message from the go command itself
				continue
			}
			r.take(&e)
		case now := <-tick:
			if now.Sub(r.said) >= quiet {
				r.progress(now)
			}
		}
	}
}

func (r *report) say(format string, args ...any) {
	fmt.Fprintf(r.w, format, args...)
	r.said = time.Now()
}

func (r *report) take(e *event) {
	if e.ImportPath != "" {
		if e.Action == "build-output" {
			find(&r.builds, e.ImportPath).add(e.Output)
			r.say("%s", e.Output)
		}
		return
	}
	p := find(&r.running, e.Package)
	if e.Test == "" {
		r.takePackage(p, e)
		return
	}
	name, _, sub := strings.Cut(e.Test, "/")
	t := find(&p.tests, name)
	switch e.Action {
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			if t.add(e.Output); r.logs {
				r.say("%s", e.Output)
			}
		}
	case "pause", "cont":
		t.paused = !sub && e.Action == "pause"
	case "pass", "skip", "fail":
		if sub {
			return
		}
		if e.Action == "pass" {
			r.tests++
			r.rates.count(p, t, 0)
		}
		if e.Action == "fail" {
			r.fail(p, t)
		} else if r.verbose {
			r.say("%s: %s %s (%.2fs)\n", short(p.name), e.Action, name, e.Elapsed)
		}
		drop(&p.tests, t)
	}
}

func (r *report) takePackage(p *unit, e *event) {
	switch e.Action {
	case "output":
		if strings.HasPrefix(e.Output, "ok  \t") || strings.HasPrefix(e.Output, "FAIL\t") {
			r.say("%s", e.Output)
		} else if e.Output != "PASS\n" && e.Output != "FAIL\n" {
			p.add(e.Output)
		}
	case "pass":
		r.packages++
		drop(&r.running, p)
	case "skip":
		drop(&r.running, p)
	case "fail":
		for _, t := range slices.Clone(p.tests) { // interrupted by a panic, a signal or the time limit
			r.fail(p, t)
		}
		if e.FailedBuild != "" {
			p.output = find(&r.builds, e.FailedBuild).output
		}
		if len(p.fails) == 0 {
			r.failed.WriteString("\n" + p.name + "\n" + p.text())
		}
		r.broken++
		fmt.Fprintf(&r.names, "  %s %s\n", p.name, strings.Join(p.fails, " "))
		drop(&r.running, p)
	}
}

// fail prints a failed test's output, and saves it for the summary.
func (r *report) fail(p, t *unit) {
	if r.fails++; !t.paused {
		r.rates.count(p, t, 1)
	}
	if !slices.Contains(p.fails, t.name) {
		p.fails = append(p.fails, t.name)
	}
	text := fmt.Sprintf("\n%s %s\n%s", p.name, t.name, t.text())
	r.failed.WriteString(text)
	r.say("%s\n", text)
}

// progress prints the running packages, oldest first.
func (r *report) progress(now time.Time) {
	var all []string
	for _, p := range r.running {
		name := short(p.name)
		if i := slices.IndexFunc(p.tests, func(t *unit) bool { return !t.paused }); i >= 0 {
			name += " " + p.tests[i].name
		}
		all = append(all, fmt.Sprintf("%s (%.0f s)", name, now.Sub(p.since).Seconds()))
	}
	if len(all) == 0 {
		all = []string{"the compiler"}
	}
	r.say("... %.0f s, %d packages passed; running: %s\n", now.Sub(r.begin).Seconds(), r.packages,
		strings.Join(all, ", "))
}

func (r *report) end() {
	if r.failed.Len() > 0 {
		r.say("\n==== what failed, again ====\n%s", r.failed.String())
	}
	if r.stress != 0 {
		r.printRates()
	}
	r.say("\n%d packages passed, %d failed; %d tests passed, %d failed\n%s", r.packages, r.broken, r.tests, r.fails,
		r.names.String())
}

// find returns the unit with the given name, and starts it if there is none.
func find(all *[]*unit, name string) *unit {
	for _, u := range *all {
		if u.name == name {
			return u
		}
	}
	u := &unit{name: name, since: time.Now()}
	*all = append(*all, u)
	return u
}

func drop(all *[]*unit, u *unit) {
	*all = slices.DeleteFunc(*all, func(o *unit) bool { return o == u })
}

// short returns a package's path without the module path.
func short(name string) string {
	if parts := strings.SplitN(name, "/", 4); len(parts) == 4 {
		return parts[3]
	}
	return name
}
