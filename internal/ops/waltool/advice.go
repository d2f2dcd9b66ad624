package waltool

import (
	"errors"
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/remedy"
)

const looksUnfinished = "the last write looks unfinished, as after a power loss"

// Explain adds advice to an error from a command that was given the directory of a running node, or of no node.
func Explain(err error) error {
	switch {
	case errors.Is(err, wal.ErrInUse):
		return fmt.Errorf("%w\n  stop that process first", err)
	case errors.Is(err, wal.ErrNotBootstrapped), errors.Is(err, engine.ErrNoData):
		return fmt.Errorf("%w\n  name the --data-dir of one node", err)
	}
	return err
}

// explainDamage adds the remedy to an error about the contents of dir.
func explainDamage(err error, dir string) error {
	return offline.Explain(err, remedy.Flags{Dir: dir}, func() engine.Situation { return situationIn(dir) })
}

// situationIn returns the engine.Situation of the node whose data directory or log directory is dir.
func situationIn(dir string) engine.Situation {
	return engine.Examine(engine.Config{Dir: dataDir(dir)})
}

func caseIn(dir string, cause remedy.Cause) remedy.Case {
	return remedy.Case{Cause: cause, Situation: remedy.Situation(situationIn(dir)), Flags: remedy.Flags{Dir: dir}}
}

// advise prints a problem and its remedy.
func (t Tool) advise(what string, c remedy.Case) {
	fmt.Fprintf(t.Out, "%s: %s\n", what, strings.Join(remedy.For(c).Lines(), "\n  "))
}

// printRecovery explains, for a log that may have lost votes, how the node will behave and what the operator can do.
func (t Tool) printRecovery(dir string, report wal.Report) {
	if report.Suspect == "" && !report.Verdict.Torn {
		return
	}
	c := caseIn(dir, remedy.TornTail)
	switch {
	case onlyUnfinished(report):
		t.advise(looksUnfinished, remedy.Case{Cause: remedy.Unfinished})
		return
	case report.Suspect != "":
		fmt.Fprintf(t.Out, "suspect: %s\n", report.Suspect)
	case !c.CanRecover():
		t.advise("with --fsync always the node will not start", c)
		return
	default:
		fmt.Fprintln(t.Out, "suspect: the torn write may have been acknowledged (only --fsync always treats this "+
			"as a lost vote)")
	}
	if c.CanRecover() {
		fmt.Fprintln(t.Out, "the node will serve chosen values, but will not vote until it has recovered from "+
			remedy.RecoveryQuorum)
		return
	}
	c.Cause = remedy.UnusableLog
	t.advise("the node will serve chosen values, but will not vote, because it cannot recover from the other nodes", c)
}

// onlyUnfinished reports whether all that a log may have lost, now or at an earlier start, looks like an unfinished write.
func onlyUnfinished(r wal.Report) bool {
	return r.Verdict.Torn == r.Verdict.Unfinished && (r.Suspect == "" || r.Unfinished)
}
