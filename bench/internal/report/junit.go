package report

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"io"
	"strings"
	"time"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// junitSuites and the types below model the subset of JUnit XML that CI systems read.
type junitSuites struct {
	XMLName  xml.Name     `xml:"testsuites"`
	Name     string       `xml:"name,attr"`
	Tests    int          `xml:"tests,attr"`
	Failures int          `xml:"failures,attr"`
	Errors   int          `xml:"errors,attr"`
	Suites   []junitSuite `xml:"testsuite"`
}

type junitSuite struct {
	Name       string       `xml:"name,attr"`
	Tests      int          `xml:"tests,attr"`
	Failures   int          `xml:"failures,attr"`
	Errors     int          `xml:"errors,attr"`
	Skipped    int          `xml:"skipped,attr"`
	Time       string       `xml:"time,attr"`
	Timestamp  string       `xml:"timestamp,attr,omitempty"`
	Hostname   string       `xml:"hostname,attr,omitempty"`
	Properties []junitValue `xml:"properties>property"`
	Cases      []junitCase  `xml:"testcase"`
}

type junitValue struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

type junitCase struct {
	Class   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Time    string        `xml:"time,attr"`
	Failure *junitMessage `xml:"failure,omitempty"`
	Error   *junitMessage `xml:"error,omitempty"`
	Skipped *junitMessage `xml:"skipped,omitempty"`
	Output  string        `xml:"system-out,omitempty"`
}

type junitMessage struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// JUnit writes the runs as test results for CI. Each run is a suite with one case for safety, one for validity and one
// per objective.
//
// A missed objective or a safety violation is a failure, and an invalid or interrupted measurement is an error. The
// safety case is skipped if safety was not checked, and each replica that was not read back adds another skipped case.
// The objectives of an invalid, interrupted or violated run are skipped, because it is unknown whether they were met.
//
// Each experiment is a suite with its verdict, followed by a suite for each run in its record. A comparison's suite also
// has a case for each metric and objective.
func JUnit(w io.Writer, experiments []Experiment, runs []Run) error {
	var suites []junitSuite
	for _, e := range experiments {
		s := junitSuite{Name: e.Name, Time: "0", Cases: []junitCase{verdictCase(e)}}
		var more []junitSuite
		switch r := e.Record.(type) {
		case *comparison.Report:
			addComparison(&s, r)
		case *experiment.RepeatRecord:
			for i, run := range r.Runs {
				more = append(more, suite(Run{fmt.Sprintf("%s (round %d)", e.Name, i+1), run}))
			}
		default:
			if run := experiment.RunOf(r); run != nil {
				s = suite(Run{e.Name, run})
				s.Cases = append(s.Cases, verdictCase(e))
			}
		}
		suites = append(append(suites, s), more...)
	}
	for _, run := range runs {
		suites = append(suites, suite(run))
	}
	all := junitSuites{Name: "paxbench"}
	for _, s := range suites {
		s.count()
		all.Tests, all.Failures, all.Errors = all.Tests+s.Tests, all.Failures+s.Failures, all.Errors+s.Errors
		all.Suites = append(all.Suites, s)
	}
	text, err := xml.MarshalIndent(&all, "", "  ")
	if err != nil {
		return fmt.Errorf("report: junit: %w", err)
	}
	return write(w, xml.Header+string(text)+"\n")
}

// verdictCase returns a case that fails whenever the experiment's exit code is not 0, also for reasons that no run or
// metric shows, such as a crash or an interruption between two runs.
func verdictCase(e Experiment) junitCase {
	c, page := junitCase{Class: e.Name, Name: "verdict", Time: "0"}, e.Record.Page()
	verdict, partial := e.Record.Outcome()
	why := &junitMessage{Message: verdict}
	for _, l := range page.Lines {
		why.Text += l.Text + "\n"
	}
	if r, ok := e.Record.(*comparison.Report); ok {
		why, c.Output = &junitMessage{page.Title, strings.Join(r.Reasons, "\n")}, strings.Join(r.Notes, "\n")
	}
	switch general := experiment.GeneralVerdict(verdict); {
	case general == result.Violated || general == comparison.Regression || general == result.Missed:
		c.Failure = why
	case partial:
		c.Error = &junitMessage{"interrupted", why.Text}
	case general != result.OK:
		c.Error = why
	default:
		c.Output = cmp.Or(c.Output, why.Text)
	}
	return c
}

func suite(run Run) junitSuite {
	r := run.Result.Shown()
	seconds := fmt.Sprintf("%.3f", time.Duration(r.Throughput.Window).Seconds())
	s := junitSuite{Name: run.Name, Time: seconds, Hostname: r.Env.Host}
	if !r.Started.IsZero() {
		s.Timestamp = r.Started.UTC().Format("2006-01-02T15:04:05")
	}
	for _, f := range r.Facts() {
		s.Properties = append(s.Properties, junitValue{f[0], f[1]})
	}
	safety := junitCase{Class: run.Name, Name: "safety", Time: "0"}
	switch {
	case r.Voided:
		safety.Failure = &junitMessage{"safety violated: " + r.SafetyWords(), strings.Join(r.Safety.Details, "\n")}
	case r.Safety.Verdict == result.Unchecked:
		safety.Skipped = &junitMessage{Message: "not checked"}
	}
	validity := junitCase{Class: run.Name, Name: "validity", Time: "0"}
	if r.Partial {
		validity.Error = &junitMessage{"interrupted", strings.Join(r.Validity.Reasons, "\n")}
	} else if r.Validity.Verdict == result.Invalid {
		validity.Error = &junitMessage{"the measurement is invalid", strings.Join(r.Validity.Reasons, "\n")}
	} else if r.Validity.Disturbed() { // the caller has allowed that
		validity.Skipped = &junitMessage{"the machine disturbed the run", strings.Join(r.Validity.Reasons, "\n")}
	}
	s.Cases = append(s.Cases, safety, validity)
	for i := range r.Safety.Unread {
		u := &r.Safety.Unread[i]
		s.Cases = append(s.Cases, junitCase{Class: run.Name, Name: fmt.Sprintf("safety of node %d", u.Node), Time: "0",
			Skipped: &junitMessage{Message: "not read back: " + u.String()}})
	}
	for _, c := range objectives(r, run.Result) {
		c.Class, c.Time = run.Name, seconds
		s.Cases = append(s.Cases, c)
	}
	return s
}

// count sets the suite's totals.
func (s *junitSuite) count() {
	for i := range s.Cases {
		s.Tests++
		switch c := &s.Cases[i]; {
		case c.Failure != nil:
			s.Failures++
		case c.Error != nil:
			s.Errors++
		case c.Skipped != nil:
			s.Skipped++
		}
	}
}

// objectives returns one test case per objective. Result.Shown removes the objectives of a run that violated safety, so
// they are then taken from the recorded result.
func objectives(shown, recorded *result.Result) (cases []junitCase) {
	if shown.Voided {
		texts := recorded.Config.SLOs
		if len(texts) == 0 {
			for _, o := range recorded.SLOs {
				texts = append(texts, o.Text)
			}
		}
		for _, text := range texts {
			cases = append(cases, junitCase{Name: text, Skipped: &junitMessage{Message: "safety was violated"}})
		}
		return cases
	}
	for _, o := range shown.SLOs {
		c := junitCase{Name: o.Text, Output: o.Caveat}
		switch {
		case shown.Partial:
			c.Skipped = &junitMessage{Message: "the run was interrupted"}
		case shown.Validity.Verdict == result.Invalid:
			c.Skipped = &junitMessage{Message: "the measurement is invalid"}
		case !o.Met:
			c.Failure = &junitMessage{Message: "missed: measured " + o.Shown()}
		}
		cases = append(cases, c)
	}
	return cases
}
