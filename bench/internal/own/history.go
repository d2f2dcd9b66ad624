package own

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/internal/linearizability"
	"github.com/paxbench/paxbench/internal/userfile"
)

// JudgeLimit is the time limit for the Porcupine linearizability check after a run.
const JudgeLimit = 20 * time.Second

// recording is the history file of a run. It is always written, but kept only on request or if the run went wrong.
type recording struct {
	path   string // where the history is written and checked
	wanted string // where the user wants a copy, if anywhere
	copied bool
	file   *os.File
	writer *history.Writer
	ended  bool
	read   *Judged // result of the check; nil if err is set or the check has not run
	err    error
}

// record adds a history file to the run's directory.
func (r *Subject) record(name string) (rec *recording, err error) {
	head := historyHead(&r.config.Load)
	head.Fresh = r.cluster != nil && r.filled.keys == 0 && !r.config.ManyClocks()
	if rec, err = newRecording(filepath.Join(r.config.Dir, name), head, historyOps); err == nil {
		rec.wanted = r.config.History
		r.recordings = append(r.recordings, rec)
	}
	return rec, err
}

// newRecording creates a history file, for a whole run or for one generator, that holds up to ops operations in full.
func newRecording(path string, head history.Head, ops uint64) (*recording, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, privateMode)
	if err != nil {
		return nil, fmt.Errorf("bench: history: %w", err)
	}
	w, err := history.NewWriter(f, head, history.Limits{Ops: ops})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &recording{path: path, file: f, writer: w}, nil
}

// privateMode makes a file readable only by its owner, because histories contain the data that was written and read.
const privateMode = 0o600

// historyHead returns the history header that describes the load l.
func historyHead(l *load.Config) history.Head {
	h := history.Head{
		Started: time.Now(), Seed: l.Seed, SM: l.SM.String(), ReadMode: l.ReadMode.String(), Keys: l.Keys,
		Sampled: min(l.HistoryKeys, l.Keys),
	}
	if l.Groups > 1 {
		h.Groups = l.Groups
	}
	return h
}

// historyOps is the maximum number of operations recorded in full. It bounds the checker's memory use.
const historyOps = 1_000_000

// end flushes and closes the history file. It is idempotent.
func (rec *recording) end() {
	if rec.ended {
		return
	}
	rec.ended = true
	_, err := rec.writer.Close()
	rec.err = errors.Join(rec.err, err, rec.file.Close())
}

// verify checks the history, if there is one. It reads the file back, so that its result matches `paxbench verify`.
func (rec *recording) verify(ctx context.Context) {
	if rec.err != nil {
		return
	}
	path := rec.path
	rec.read, rec.err = within(ctx, func() (*Judged, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("bench: history: %w", err)
		}
		defer f.Close()
		return JudgeHistory(f, JudgeLimit)
	})
}

// deliver copies the finished history to the path that the user requested. The history is not written there directly,
// because an existing file must survive until the new one is complete, and a pipe could not be read back for checking.
func (rec *recording) deliver(c *Config) {
	if rec.wanted == "" || rec.copied {
		return
	}
	rec.end()
	f, err := os.Open(rec.path)
	if err == nil {
		err = errors.Join(userfile.Copy(rec.wanted, f, privateMode), f.Close())
	}
	if rec.copied = err == nil; !rec.copied {
		c.Unwritten(fmt.Errorf("the history stays in %s: %w", rec.path, err))
	}
}

// clean removes the history file, unless the run went wrong or the requested copy could not be made.
func (rec *recording) clean(good bool) error {
	rec.end()
	if !good || !rec.spare() {
		return nil
	}
	return os.Remove(rec.path)
}

// spare reports whether the working file can be removed: either no copy was requested, or the copy has been made.
func (rec *recording) spare() bool { return rec.wanted == "" || rec.copied }

// Judged is a history with the results of both checks: the check by slot and the per-key linearizability check.
type Judged struct {
	Head    history.Head
	Tail    history.Tail
	History *linearizability.History
	Slots   *linearizability.Report
	Keys    *linearizability.Report
	Skipped int // calls skipped because of the memory limit
	Took    time.Duration
}

// JudgeHistory reads a history and checks it twice: in slot order, and then with Porcupine for at most limit. If the
// file is corrupt, the error is a *history.DamageError that gives the position.
func JudgeHistory(src io.Reader, limit time.Duration) (*Judged, error) {
	begun := time.Now()
	reader, err := history.NewReader(bufio.NewReaderSize(src, 1<<20))
	if err != nil {
		return nil, err
	}
	if reader.Head.SM == history.Registers {
		return nil, errors.New("this history of another system has no slots or versions to check; " +
			"paxbench-robustness can check it (see docs/benchmark/systems.md)")
	}
	j := &Judged{Head: reader.Head, History: linearizability.New(reader.Head.Fresh)}
	j.History.Key = func(key uint64) string { return "key " + string(load.AppendKey(nil, uint32(key))) }
	j.Tail, err = reader.All(func(c *history.Call) error {
		if !j.History.Add(c) {
			j.Skipped++
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	j.History.Cut(j.Tail.Cut)
	j.Slots = j.History.BySlot()
	j.Keys = j.History.ByKey(limit)
	j.Took = time.Since(begun)
	return j, nil
}

// Verdict returns the value for the result's safety.linearizable field.
func (j *Judged) Verdict() string {
	switch {
	case j.Slots.Violations+j.Keys.Violations > 0:
		return result.Violated
	case j.Slots.Calls == 0:
		return result.Unchecked
	case j.Keys.Undecided > 0 || j.Keys.Keys == 0 && j.Slots.Keys > 0:
		return result.Unknown
	case j.Slots.Stale > 0:
		return result.Stale
	}
	return result.OK
}

// shownMax is the maximum number of findings per check that a result shows.
const shownMax = 3

// Findings returns descriptions of the violations that the two checks found.
func (j *Judged) Findings() []string {
	return slices.Concat(j.Slots.Findings, j.Keys.Findings)
}

// severity orders the verdicts on histories, so that the most severe one stands for the run.
var severity = []string{result.Unchecked, result.OK, result.Stale, result.Unknown, result.Violated}

// addVerdict adds the result of the history's check to out.
func (rec *recording) addVerdict(out *result.Result) {
	s := &out.Safety
	raise := func(verdict string) {
		if slices.Index(severity, verdict) > slices.Index(severity, s.Linearizable) {
			s.Linearizable = verdict
		}
	}
	if rec.read == nil && rec.err == nil {
		return
	}
	if rec.err != nil {
		raise(result.Unknown)
		out.Validity.Notes = append(out.Validity.Notes, fmt.Sprintf("the history could not be checked: %v", rec.err))
		return
	}
	j := rec.read
	if s.History == nil {
		s.History = &result.History{}
	}
	h := s.History
	h.Calls, h.Ops, h.Keys = h.Calls+j.Slots.Calls, h.Ops+j.Slots.Ops, h.Keys+j.Keys.Keys
	h.Undecided += j.Keys.Undecided + j.Keys.Untried
	h.Stale, h.Behind = h.Stale+j.Slots.Stale, max(h.Behind, j.Slots.Behind)
	h.Dropped += j.Tail.Dropped + uint64(j.Skipped)
	file := rec.path
	if rec.copied {
		file = rec.wanted
	}
	if rec.wanted != "" {
		h.File = file
	}
	if cut := j.History.Until(); cut != history.Never && (h.Cut == nil || cut < *h.Cut) {
		h.Cut = &cut
	}
	if raise(j.Verdict()); j.Verdict() == result.Violated {
		h.File, s.Verdict = file, result.Violated
		all := j.Slots.Violations + j.Keys.Violations
		shown := slices.Concat(j.Slots.Findings[:min(shownMax, len(j.Slots.Findings))],
			j.Keys.Findings[:min(shownMax, len(j.Keys.Findings))])
		s.Details = append(s.Details, shown...)
		s.Details = append(s.Details,
			fmt.Sprintf("%d of %d findings in the history are shown; for more: paxbench verify %s", len(shown),
				all, file))
	}
}
