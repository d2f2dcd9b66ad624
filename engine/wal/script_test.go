package wal

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/wire"
)

// item models one record that a script appended to the log.
type item struct {
	kind   wire.Kind
	vote   vote         // set for KindAccept
	group  wire.GroupID // set for all other kinds
	ballot wire.Ballot  // set for KindRecPromise
	slot   wire.Slot    // set for KindRecTrim
}

// run executes a script against a log and keeps an exact model of what the log should contain. Replay must always yield
// the state after some prefix of items, and that prefix must include every acknowledged item.
type run struct {
	m *memfs.FS
	c Config
	l *Log

	items    []item
	returned int // number of items whose Append or Trim has returned; a process crash must not lose them
	acked    int // number of items covered by the last successful sync
	before   int // the value of r.acked before the last sync that added items

	slots  map[wire.GroupID]wire.Slot
	asked  map[wire.GroupID]wire.Slot // trim points that could not be written because the disk was full
	ballot uint32
	full   int // number of FullErrors seen

	found []item // the version of r.items that matched the last replay

	restarting bool // the log is being closed and reopened
	// unsure identifies a Trim that failed with a FullError, by its 1-based position in r.items. It is 0 if there is no
	// such Trim. The failed write may have stored its record anyway, so replay may or may not find it.
	unsure int
	// instead lists the Trims that failed after the one in r.unsure. Each of them may have overwritten that Trim's
	// record.
	instead []item
}

// newRun creates a log for the given node on m and returns a run for it.
func newRun(t testing.TB, m *memfs.FS, node wire.NodeID, policy Policy) *run {
	t.Helper()
	return newGrowingRun(t, m, node, policy, segmentBytesMin)
}

// newGrowingRun is like newRun, but the log's segments grow up to the given size.
func newGrowingRun(t testing.TB, m *memfs.FS, node wire.NodeID, policy Policy, size int64) *run {
	t.Helper()
	r := &run{m: m, c: memConfig(m), slots: map[wire.GroupID]wire.Slot{}, asked: map[wire.GroupID]wire.Slot{},
		ballot: 1}
	r.c.Node, r.c.Policy, r.c.SegmentBytes = node, policy, size
	r.l = bootstrapped(t, r.c)
	return r
}

// play runs the script and stops at the first error.
func (r *run) play(script []string) error {
	for _, line := range script {
		if err := r.do(line); err != nil {
			return err
		}
	}
	return nil
}

// do runs one line of a script. The commands are:
//
//	append G/SIZE ...   append a vote with a SIZE-byte command in Paxos group G's next slot
//	promise G           append a promise for a new ballot
//	sync, flush         call Sync or Flush
//	trim G KEEP         flush, then trim all but G's last KEEP slots; not retried if the disk is full
//	reopen              close and replay the log, and check that nothing was lost
func (r *run) do(line string) error {
	op, rest, _ := strings.Cut(line, " ")
	var g wire.GroupID
	switch op {
	case "append":
		return r.append(strings.Fields(rest))
	case "promise":
		fmt.Sscan(rest, &g)
		r.ballot++
		b := wire.NewBallot(r.ballot, 3)
		r.items = append(r.items, item{kind: wire.KindRecPromise, group: g, ballot: b})
		return r.give(wire.PromiseRecord(testCluster, g, r.c.Node, b, 0, nil))
	case "sync":
		return r.sync(r.l.Sync, r.c.Policy.Mode == Always)
	case "flush":
		return r.flush()
	case "trim":
		var keep wire.Slot
		fmt.Sscan(rest, &g, &keep)
		return r.trim(g, keep)
	case "reopen":
		return r.reopen()
	}
	panic("BUG: no such line: " + line)
}

func (r *run) append(what []string) error {
	var recs []wire.Record
	for _, w := range what {
		var g wire.GroupID
		var size int
		fmt.Sscanf(w, "%d/%d", &g, &size)
		r.slots[g]++
		rec := acceptRecord(g, r.slots[g], wire.NewBallot(r.ballot, 2), size)
		r.items = append(r.items, item{kind: wire.KindAccept, vote: voteOf(&rec)})
		recs = append(recs, rec)
	}
	return r.give(recs...)
}

func (r *run) give(recs ...wire.Record) error {
	defer releaseAll(recs)
	_, err := r.l.Append(recs)
	left := recs
	for range 4 {
		var full *FullError
		if !errors.As(err, &full) {
			break
		}
		r.full++
		left = left[full.Written:]
		_, err = r.l.Append(left)
	}
	if err == nil || len(left) < len(recs) {
		r.overwritten()
	}
	if err == nil {
		r.returned = len(r.items)
	}
	return err
}

// overwritten updates the model after a successful write. If an earlier Trim failed (see run.unsure), this write has
// overwritten its record, so the model drops that Trim.
func (r *run) overwritten() {
	if r.unsure > 0 {
		r.items, r.unsure, r.instead = slices.Delete(r.items, r.unsure-1, r.unsure), 0, nil
	}
}

func (r *run) flush() error {
	return r.sync(func() (wire.LSN, error) { return 0, r.l.Flush() }, true)
}

func (r *run) sync(sync func() (wire.LSN, error), durable bool) error {
	_, err := sync()
	if err == nil && durable {
		r.ack()
	}
	return err
}

// ack marks all items as acknowledged, except for a failed trim (see run.unsure).
func (r *run) ack() {
	sure := len(r.items)
	if r.unsure > 0 {
		sure = r.unsure - 1
	}
	if r.acked < sure {
		r.before, r.acked = r.acked, sure
	}
}

func (r *run) trim(g wire.GroupID, keep wire.Slot) error {
	if err := r.flush(); err != nil {
		return err
	}
	mark := max(r.slots[g]-keep, r.asked[g]) // Trim also covers the slots of an earlier failed Trim.
	r.items = append(r.items, item{kind: wire.KindRecTrim, group: g, slot: mark})
	err := r.l.Trim(g, mark+1)
	if errors.As(err, new(*FullError)) {
		// The engine does not retry a failed Trim right away, so neither does the test.
		r.full, r.asked[g] = r.full+1, mark
		if r.unsure == 0 {
			r.unsure = len(r.items)
		} else {
			last := len(r.items) - 1
			r.items, r.instead = r.items[:last], append(r.instead, r.items[last])
		}
		return nil
	}
	if err == nil {
		r.overwritten()
		r.returned = len(r.items)
	}
	return err
}

func (r *run) reopen() error {
	r.restarting = true
	if err := r.l.Close(); err != nil {
		return err
	}
	r.ack()
	l, rec, err := openReplay(r.c)
	if err != nil {
		return err
	}
	r.l = l
	o, n, err := r.outcome(rec, l.Verdict(), nil)
	if o != complete && !(r.unsure > 0 && o == torn) || err != nil {
		return fmt.Errorf("an orderly restart: %v, %v", o, err)
	}
	r.items, r.unsure, r.instead = r.found[:n], 0, nil
	clear(r.asked)
	r.restarting = false
	return nil
}

// summary is the state that results from a prefix of the items.
type summary struct {
	votes    []vote
	promised map[wire.GroupID]wire.Ballot
	trimmed  map[wire.GroupID]wire.Slot
}

func stateOf(items []item) summary {
	s := summary{promised: map[wire.GroupID]wire.Ballot{}, trimmed: map[wire.GroupID]wire.Slot{}}
	for _, it := range items {
		switch it.kind {
		case wire.KindAccept:
			s.votes = append(s.votes, it.vote)
			s.promised[it.vote.group] = max(s.promised[it.vote.group], it.vote.ballot)
		case wire.KindRecPromise:
			s.promised[it.group] = max(s.promised[it.group], it.ballot)
		case wire.KindRecTrim:
			if it.slot == 0 {
				continue // trimming nothing writes no record
			}
			s.trimmed[it.group] = max(s.trimmed[it.group], it.slot)
		}
	}
	return s
}

// The is method reports whether the replayed state r equals the expected state s. The oldest votes may be missing from
// r if they were trimmed.
func (s *summary) is(r *recovered) bool {
	missing := len(s.votes) - len(r.votes)
	if missing < 0 || r.members == 0 || !slices.Equal(s.votes[missing:], r.votes) ||
		!maps.Equal(s.promised, r.promised) || !maps.Equal(s.trimmed, r.trimmed) {
		return false
	}
	for _, v := range s.votes[:missing] {
		if v.slot > s.trimmed[v.group] {
			return false
		}
	}
	return true
}

// reached finds the prefix of r.items that produces the replayed state, and returns its length. It returns false if no
// prefix matches. After a failed Trim (see run.unsure), it is unknown which record is on disk at that position, so
// reached tries each possibility. It stores the list of items that it matched in r.found.
func (r *run) reached(rec *recovered) (int, bool) {
	r.found = r.items
	n, ok := prefix(r.found, rec)
	if ok || r.unsure == 0 {
		return n, ok
	}
	for _, it := range append(r.instead, item{kind: wire.KindRecTrim}) {
		// Try each record that may be at the failed Trim's position. The candidates are the Trims that failed after it
		// (r.instead) and, last, a trim that changes nothing. That last one models a later write that erased the
		// record.
		r.found = slices.Clone(r.items)
		r.found[r.unsure-1] = it
		if n, ok = prefix(r.found, rec); ok {
			break
		}
	}
	return n, ok
}

func prefix(items []item, rec *recovered) (int, bool) {
	for n := len(items); n >= 0; n-- {
		if s := stateOf(items[:n]); s.is(rec) {
			return n, true
		}
	}
	return 0, false
}

// outcome classifies the result of replaying a log after a fault.
type outcome int

const (
	complete   outcome = iota // all acknowledged records are present and the log ends cleanly
	torn                      // all acknowledged records are present and a torn tail was truncated
	refused                   // replay failed with an error that names the file
	ambiguous                 // acknowledged records at the end were lost, but a torn tail was reported
	needsPeers                // the last acknowledged commit group was lost, and only peers can detect it
	silent                    // any other data loss, which is always a test failure
	outcomes
)

var outcomeNames = [outcomes]string{"complete", "torn tail", "refused", "ambiguous", "needs peers", "SILENT LOSS"}

func (o outcome) String() string { return outcomeNames[o] }

// outcome classifies a replay that returned rec and v, or failed with err. It also returns the number of items that
// survived, and an error if the result violates the log's guarantees.
func (r *run) outcome(rec *recovered, v Verdict, err error) (o outcome, n int, bad error) {
	if err != nil {
		return refused, 0, namesFile(err)
	}
	n, ok := r.reached(rec)
	switch {
	case !ok:
		return silent, n, fmt.Errorf("the replayed state matches no prefix of the script: %d votes, promised %v, trimmed %v; verdict %v",
			len(rec.votes), rec.promised, rec.trimmed, v)
	case n >= r.acked && v.Torn:
		return torn, n, nil
	case n >= r.acked:
		return complete, n, nil
	case v.Torn:
		return ambiguous, n, nil
	case n < r.before:
		return silent, n, fmt.Errorf("%d items were acknowledged, %d of them before the last group, and %d are there",
			r.acked, r.before, n)
	}
	return needsPeers, n, nil
}

// namesFile returns an error unless err has one of the documented types and mentions a path in the log's directory.
func namesFile(err error) error {
	var corrupt *CorruptError
	var version *VersionError
	var ident *IdentityError
	if !errors.As(err, &corrupt) && !errors.As(err, &version) && !errors.As(err, &ident) &&
		!errors.Is(err, ErrNotBootstrapped) {
		return fmt.Errorf("refused with an error of no known type: %w", err)
	}
	if !strings.Contains(err.Error(), testDir) {
		return fmt.Errorf("refused with an error that names no file: %w", err)
	}
	return nil
}

// fork returns a new run that continues the test on the reopened log l. The new run's model holds only the first n
// items, which are the ones that survived the replay.
func (r *run) fork(m *memfs.FS, l *Log, c Config, n int) *run {
	f := &run{m: m, c: c, l: l, items: slices.Clone(r.found[:n]), returned: n, acked: n, before: n,
		ballot: r.ballot + 1, asked: map[wire.GroupID]wire.Slot{}}
	f.slots = map[wire.GroupID]wire.Slot{1: r.slots[1] + 100, 2: r.slots[2] + 100}
	return f
}

// configOn returns the run's configuration with m as the file system. The salt argument makes the CRC seeds of new
// segments differ from earlier ones.
func (r *run) configOn(m *memfs.FS, salt uint64) Config {
	c := r.c
	c.FS = m
	salt = salt<<20 | 1<<63
	c.Salt = func() uint64 { salt++; return salt * 0x9e3779b97f4a7c15 }
	return c
}

// tally counts outcomes by kind of fault.
type tally struct {
	rows   []string
	counts map[string]*[outcomes]int
	failed int
	first  []string
}

func newTally() *tally { return &tally{counts: map[string]*[outcomes]int{}} }

// note counts outcome o in the given row. If the error argument is non-nil or o is not an allowed outcome, it also
// records a test failure with the given description.
func (t *tally) note(row string, o outcome, bad error, what string, allowed ...outcome) {
	c := t.counts[row]
	if c == nil {
		c = new([outcomes]int)
		t.counts[row] = c
		t.rows = append(t.rows, row)
	}
	c[o]++
	if bad == nil && slices.Contains(allowed, o) {
		return
	}
	t.failed++
	if len(t.first) < 5 {
		t.first = append(t.first, fmt.Sprintf("%s: %s: %v (%v)", row, what, o, bad))
	}
}

// total returns the count of outcome o over all rows.
func (t *tally) total(o outcome) int {
	n := 0
	for _, c := range t.counts {
		n += c[o]
	}
	return n
}

// String formats the counts as a table.
func (t *tally) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-46s", "fault")
	for o := range silent {
		fmt.Fprintf(&b, "%12s", o)
	}
	for _, row := range t.rows {
		fmt.Fprintf(&b, "\n%-46s", row)
		for _, n := range t.counts[row][:silent] {
			fmt.Fprintf(&b, "%12d", n)
		}
	}
	return b.String()
}

// report fails the test if any failure was recorded, and logs the table.
func (t *tally) report(tb testing.TB) {
	tb.Helper()
	for _, f := range t.first {
		tb.Error(f)
	}
	if t.failed > len(t.first) {
		tb.Errorf("and %d more", t.failed-len(t.first))
	}
	tb.Logf("\n%v", t)
}

// must fails the test unless each of the given outcomes occurred at least once. This proves that the injected faults
// had an effect.
func (t *tally) must(tb testing.TB, all ...outcome) {
	tb.Helper()
	for _, o := range all {
		if t.total(o) == 0 && stride == 1 {
			tb.Errorf("no fault had the outcome %q", o)
		}
	}
}
