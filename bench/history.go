package bench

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
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/history/judge"
)

// HistoryKeysDefault is how many keys are recorded in full by default.
const HistoryKeysDefault = 256

// JudgeLimit bounds the time that porcupine gets after a run.
const JudgeLimit = 20 * time.Second

// recording is the history of a run: always recorded, kept if it was asked for or if something is wrong.
type recording struct {
	path   string // where it is recorded and judged
	wanted string // where a copy was asked for; "": nowhere
	copied bool
	file   *os.File
	writer *history.Writer
	ended  bool
	read   *Judged // after the run; nil: not readable, see err
	err    error
}

// record begins the run's history.
func (r *run) record() (rec *recording, err error) {
	head := historyHead(&r.config.Load)
	head.Fresh = r.cluster != nil
	if rec, err = newRecording(filepath.Join(r.dir, "history"), head, historyOps); err == nil {
		rec.wanted = r.config.History
	}
	return rec, err
}

// newRecording begins a history, or a generator's part of it, that holds up to ops operations in full.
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

// privateMode lets its owner alone read a file: histories hold what was written and read.
const privateMode = 0o600

// historyHead says what load a history is of.
func historyHead(l *load.Config) history.Head {
	h := history.Head{
		Started: time.Now(), Seed: l.Seed, SM: l.SM.String(), ReadMode: l.ReadMode.String(), Keys: l.Keys, Sampled: min(l.HistoryKeys, l.Keys),
	}
	if l.Groups > 1 {
		h.Groups = l.Groups
	}
	return h
}

// historyOps is how many operations are recorded in full, as a judge's memory bounds them.
const historyOps = 1_000_000

// end finishes the file.
func (rec *recording) end() {
	if rec.ended {
		return
	}
	rec.ended = true
	_, err := rec.writer.Close()
	rec.err = errors.Join(rec.err, err, rec.file.Close())
}

// verify checks the history, if there is one. It reads the file back, so that it finds what `paxbench verify` would.
func (rec *recording) verify(ctx context.Context) {
	if rec == nil || rec.err != nil {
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

// deliver copies the history to where it was asked for. Not before it is whole: what was there stays until then, and a pipe
// could not be read back and judged.
func (rec *recording) deliver(c *Config) {
	if rec == nil || rec.wanted == "" || rec.copied {
		return
	}
	rec.end()
	f, err := os.Open(rec.path)
	if err == nil {
		err = errors.Join(output.Copy(rec.wanted, f, privateMode), f.Close())
	}
	if rec.copied = err == nil; !rec.copied {
		c.unwritten(fmt.Errorf("the history stays in %s: %w", rec.path, err))
	}
}

// clean removes the file unless somebody wants it.
func (rec *recording) clean(good bool) error {
	rec.end()
	if !good || !rec.spare() {
		return nil
	}
	return os.Remove(rec.path)
}

// spare reports whether nobody needs the file here any more.
func (rec *recording) spare() bool { return rec == nil || rec.wanted == "" || rec.copied }

// Judged is a history with the verdicts of both checks.
type Judged struct {
	Head    history.Head
	Tail    history.Tail
	History *judge.History
	Slots   *judge.Report
	Keys    *judge.Report
	Skipped int // calls beyond what fits in memory
	Took    time.Duration
}

// JudgeHistory reads a history and checks it by slot, and for at most limit by porcupine. An error that is a
// *history.DamageError names the place in the file.
func JudgeHistory(src io.Reader, limit time.Duration) (*Judged, error) {
	begun := time.Now()
	reader, err := history.NewReader(bufio.NewReaderSize(src, 1<<20))
	if err != nil {
		return nil, err
	}
	j := &Judged{Head: reader.Head, History: judge.New(reader.Head.Fresh)}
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

// Verdict is the word for safety.linearizable.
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

// shownMax is how many findings of each judge a result shows.
const shownMax = 3

// Findings returns what both checks found, in words.
func (j *Judged) Findings() []string {
	return slices.Concat(j.Slots.Findings, j.Keys.Findings)
}

// historyVerdict enters the history's verdict.
func (r *run) historyVerdict(out *result.Result) {
	rec := r.recording
	if rec == nil || rec.read == nil && rec.err == nil {
		return
	}
	if rec.err != nil {
		out.Safety.Linearizable = result.Unknown
		out.Validity.Notes = append(out.Validity.Notes, fmt.Sprintf("the history could not be checked: %v", rec.err))
		return
	}
	j := rec.read
	h := &result.History{
		Calls: j.Slots.Calls, Ops: j.Slots.Ops, Keys: j.Keys.Keys, Undecided: j.Keys.Undecided + j.Keys.Untried,
		Stale: j.Slots.Stale, Behind: j.Slots.Behind, Dropped: j.Tail.Dropped + uint64(j.Skipped),
	}
	file := rec.path
	if rec.copied {
		file = rec.wanted
	}
	if rec.wanted != "" {
		h.File = file
	}
	if cut := j.History.Until(); cut != history.Never {
		h.Cut = &cut
	}
	s := &out.Safety
	s.History, s.Linearizable = h, j.Verdict()
	if s.Linearizable == result.Violated {
		h.File, s.Verdict = file, result.Violated
		all := j.Slots.Violations + j.Keys.Violations
		shown := slices.Concat(j.Slots.Findings[:min(shownMax, len(j.Slots.Findings))], j.Keys.Findings[:min(shownMax, len(j.Keys.Findings))])
		s.Details = append(s.Details, shown...)
		s.Details = append(s.Details, fmt.Sprintf("%d of %d findings in the history are shown; for more: paxbench verify %s", len(shown), all, file))
	}
}
