package commands

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// verifyConfig holds the flags of the verify command.
type verifyConfig struct {
	limit  time.Duration
	format string
}

func newVerify(a *app) *cobra.Command {
	c := &verifyConfig{limit: time.Minute, format: "text"}
	cmd := &cobra.Command{
		Use:   "verify FILE...",
		Short: "Check recorded histories for linearizability",
		Long: `verify reads a history recorded by 'paxbench run --history FILE' and checks it in two independent ways:

  by slot  The log position of every acknowledged call must agree with real-time order, and no call may appear twice.
           Re-executing the operations on the recorded keys in log order must give the recorded results.
  by key   The Porcupine checker searches for any order of each key's operations that agrees with real time and with
           the results. It does not use the slots.

Each violation is printed with its operations: the client, the send and acknowledgement times (counted from the end of
the warm-up), and the log position.

Exit codes: 0 linearizable, 1 damaged file (the message gives the offset), 2 usage error, 5 violation, 6 undecided
within --timeout.`,
		Example: `  paxbench run --history run.history --history-keys 1000
  paxbench verify run.history`,
		Args: cli.SomeArgs("a file that 'paxbench run --history FILE' has written"),
		RunE: func(_ *cobra.Command, files []string) error { return a.verifyHistories(c, files) },
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "timeout", Value: &c.limit, Usage: "time limit for the Porcupine check of each file"},
		formatSetting(&c.format, "; json prints one object per file"),
	})
	return cmd
}

// verifyHistories checks all files. The most severe verdict determines the exit code.
func (a *app) verifyHistories(c *verifyConfig, files []string) error {
	for _, file := range files {
		if _, err := os.Stat(file); err != nil {
			return cli.Usagef("%v", err)
		}
	}
	a.Begin()
	worst := cli.ExitOK
	var errs []error
	var pages []report.Experiment
	for _, file := range files {
		j, err := verifyFile(file, c.limit)
		page := judgedPage{&render.Page{Name: "paxbench verify", Title: file}, experiment.Failed}
		if err != nil {
			errs = append(errs, err)
			page.page.Say("FAILED", "%v", err)
		} else {
			switch page.verdict = j.Verdict(); page.verdict {
			case result.Violated:
				worst = cli.ExitViolated
			case result.Unknown:
				page.verdict, worst = result.Invalid, cmp.Or(worst, cli.ExitInvalid)
			}
			describeHistory(page.page, j)
			if err := a.printVerdict(file, j, page.page, c.format); err != nil {
				return err
			}
		}
		pages = append(pages, report.Experiment{Name: file, Record: page})
	}
	switch c.format {
	case "html":
		errs = append(errs, report.ExperimentsHTML(a.Out, pages))
	case "junit":
		errs = append(errs, report.JUnit(a.Out, pages, nil))
	}
	err := errors.Join(errs...)
	if worst == cli.ExitOK {
		return err
	}
	return cli.Exit(worst, err)
}

func verifyFile(file string, limit time.Duration) (*bench.Judged, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	j, err := bench.JudgeHistory(f, limit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return j, nil
}

// printVerdict prints the report on one file. HTML and JUnit are left to the caller, because one document holds all files.
func (a *app) printVerdict(file string, j *bench.Judged, p *render.Page, format string) (err error) {
	switch format {
	case "json":
		return cli.JSONEncoder(a.Out).Encode(map[string]any{
			"file": file, "verdict": j.Verdict(), "head": j.Head, "tail": j.Tail, "by_slot": j.Slots, "by_key": j.Keys,
			"took_ns": j.Took,
		})
	case "markdown":
		return p.Markdown(a.Out)
	case "text":
		text := p.Title + "\n"
		for _, l := range p.Lines {
			text += "  " + strings.TrimLeft(fmt.Sprintf("%-9s %s\n", l.Name, l.Text), " ")
		}
		_, err = io.WriteString(a.Stdout(), text)
	}
	return err
}

// describeHistory adds the verdict on a history and its details to p.
func describeHistory(p *render.Page, j *bench.Judged) {
	s, k := j.Slots, j.Keys
	p.Title += ": " + j.Verdict()
	p.Say("recorded", "%s, seed %d, %s: %d calls, with full operations for %d of %d keys",
		j.Head.Started.Format(time.DateTime), j.Head.Seed, j.Head.SM, j.Tail.Calls, j.Head.Sampled, j.Head.Keys)
	p.Say("by slot", "%d calls in order, %d operations on %d keys re-executed: %d violations",
		s.Calls, s.Ops, s.Keys, s.Violations)
	p.Say("by key", "%d operations, %d keys decided by porcupine, %d undecided: %d violations",
		k.Ops, k.Keys, k.Undecided+k.Untried, k.Violations)
	if s.Stale > 0 {
		p.Say("stale", "%d stale reads, each checked against the slot that it names; %d missed an earlier "+
			"acknowledged write", s.Stale, s.Behind)
	}
	if j.Tail.Cut != history.Never {
		p.Say("note", "operations sent after %v are not checked: the recording was full", time.Duration(j.Tail.Cut))
	}
	if n := j.Tail.Dropped + uint64(j.Skipped); n > 0 {
		p.Say("note", "%d calls are missing from the history", n)
	}
	for _, finding := range j.Findings() {
		p.Say("VIOLATION", "%s", finding)
	}
	if shown, all := len(j.Findings()), s.Violations+k.Violations; shown < all {
		p.Say("", "and %d more", all-shown)
	}
	p.Say("took", "%v", j.Took.Round(time.Millisecond))
}
