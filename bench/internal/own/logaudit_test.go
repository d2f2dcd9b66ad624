package own

import (
	"errors"
	"hash/maphash"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/linearizability"
	"github.com/paxbench/paxbench/wire"
)

// TestCompareVotes checks that the audit reports two logs with different values in a chosen slot, and does not report
// slots that a log has trimmed.
func TestCompareVotes(t *testing.T) {
	at := func(ballot wire.Ballot, value uint64) vote { return vote{ballot: ballot, value: value} }
	in := func(slot wire.Slot) logPlace { return logPlace{1, slot} }
	same := []map[logPlace]vote{
		{in(1): at(1, 11), in(2): at(1, 12), in(3): at(2, 13)},
		{in(2): at(1, 12), in(3): at(5, 13)}, // trimmed below 2; slot 3 learned at a later ballot
		{in(3): at(2, 13), {2, 1}: at(2, 77)},
	}
	if got := compareVotes(same, 2); len(got.Findings) != 0 || got.Slots != 2 {
		t.Errorf("equal logs: %+v", got)
	}
	same[2][in(2)] = at(3, 99)
	if got := compareVotes(same, 2); len(got.Findings) != 1 || got.Slots != 2 {
		t.Errorf("a different value in slot 2: %+v", got)
	}
}

// A killed leader keeps votes that were never chosen, below the snapshot that it installs later. They must not count as
// lost writes.
func TestTrimmedVotesAreIgnored(t *testing.T) {
	dir := t.TempDir()
	log, err := wal.Open(wal.Config{Dir: dir, Bootstrap: true, SegmentBytes: 1 << 20,
		Cluster: 1, Node: 1, Members: []wire.NodeID{1}, Protocol: "multi"})
	if err != nil {
		t.Fatal(err)
	}
	noop, err := wire.ParseBatch(wire.AppendNoop(nil))
	errs := []error{err, log.Replay(nil)}
	for _, slot := range []wire.Slot{1, 2} {
		m := wire.Message{Kind: wire.KindAccept, Group: 1, From: 1, Ballot: wire.NewBallot(1, 1), Slot: slot, Value: noop}
		r := wire.Record{Kind: m.Kind, Group: 1, Ballot: m.Ballot, Slot: slot, Frame: m.Encode(1)}
		_, err := log.Append([]wire.Record{r})
		r.Frame.Release()
		errs = append(errs, err)
	}
	if err := errors.Join(append(errs, log.Trim(1, 2), log.Close())...); err != nil {
		t.Fatal(err)
	}
	read, err := readVotes(dir, []wire.Slot{2}, maphash.MakeSeed(), nil)
	if _, kept := read.votes[logPlace{1, 2}]; err != nil || !kept || len(read.votes) != 1 {
		t.Errorf("got %+v, %v", read, err)
	}
}

// TestCountNoops checks that a no-op is counted once however many logs hold it, and only if a value follows it in its
// own group. Otherwise 'scenario holes' could claim a hole that blocked nothing.
func TestCountNoops(t *testing.T) {
	noop, value := vote{noop: true}, vote{}
	logs := []map[logPlace]vote{
		{{1, 1}: noop, {1, 2}: value, {1, 3}: noop},
		{{1, 3}: noop, {1, 4}: value, {1, 5}: noop, {1, 6}: noop},
		{{2, 1}: noop},
	}
	if got := countNoops(logs); got != 2 {
		t.Errorf("counted %d no-ops, want those in slots 1 and 3 of group 1", got)
	}
}

// TestDiverged checks that diverged replicas are detected by state hash, and by command count for state machines
// without a hash.
func TestDiverged(t *testing.T) {
	all := []engine.Status{{Node: 1, StateHash: "a", Commands: 5}, {Node: 2, StateHash: "a", Commands: 5},
		{Node: 3, StateHash: "a", Commands: 5}}
	if why := diverged(all); why != nil {
		t.Errorf("equal replicas: %v", why)
	}
	all[2].StateHash = "b"
	if why := diverged(all); len(why) != 1 {
		t.Errorf("another hash: %v", why)
	}
	all[2].StateHash, all[1].Commands = "a", 6
	if why := diverged(all); len(why) != 1 {
		t.Errorf("another count: %v", why)
	}
}

// TestAuditLogsReadsEveryByte checks that a corrupt log makes the audit fail instead of being treated as consistent.
func TestAuditLogsReadsEveryByte(t *testing.T) {
	t.Parallel()
	c := quick(t)
	mustRun(t, c)
	logs, err := filepath.Glob(filepath.Join(c.DataDir, "run-*", "cluster", "node*", "wal"))
	if err != nil || len(logs) != 3 {
		t.Fatalf("logs %v, %v", logs, err)
	}
	audit, err := auditLogs(logs, []wire.Slot{1 << 40}, nil)
	if err != nil || audit.Slots < 10 || audit.Noops == 0 || len(audit.Findings) != 0 { // a leader starts with a no-op
		t.Fatalf("%+v, %v", audit, err)
	}
	var record wal.Entry
	if _, err := wal.Inspect(logs[1], func(e *wal.Entry) error {
		if e.Record.Slot == 10 {
			record = *e
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	flipBit(t, record.File, record.Offset+40)
	if audit, err := auditLogs(logs, []wire.Slot{1 << 40}, nil); err == nil {
		t.Errorf("a flipped bit went unnoticed: %+v", audit)
	}
}

func flipBit(t *testing.T, file string, offset int64) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text[offset] ^= 0x10
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestAuditFindsEveryBlock checks that the log audit locates every acknowledged submission, and reports one whose
// position, session, sequence number or value is wrong. The state audit cannot see such errors once a key has been
// overwritten.
func TestAuditFindsEveryBlock(t *testing.T) {
	t.Parallel()
	for i, api := range []load.API{load.APIBlock, load.APICall} {
		c := quick(t)
		c.Engine.Groups = 1 + 2*i
		all := slices.Repeat([]wire.Slot{1 << 40}, c.Engine.Groups)
		c.Load.API, c.Load.Reads, c.Load.ReadMode = api, 0.3, load.ReadLog
		c.Engine.Compress = "s2"
		c.Load.Ops, c.Load.Inflight, c.Load.Duration = 600, 16, 0 // a fixed count gives enough blocks on any machine
		c.History = filepath.Join(t.TempDir(), "h")
		r := mustRun(t, c)
		logs, err := filepath.Glob(filepath.Join(c.DataDir, "run-*", "cluster", "node*", "wal"))
		if err != nil || len(logs) != 3 {
			t.Fatalf("logs %v, %v", logs, err)
		}
		file, err := os.Open(c.History)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		j, err := JudgeHistory(file, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		p := &acknowledged{blocks: j.History.Blocks(), values: c.Load.Values, sm: load.KV, groups: c.Engine.Groups}
		p.values.Seed = r.Seed
		n := len(p.blocks)
		audit, err := auditLogs(logs, all, p)
		if err != nil || audit.Blocks != n || n < 10 || len(audit.Findings) != 0 || audit.Trimmed != 0 {
			t.Fatalf("%d blocks: %+v, %v", n, audit, err)
		}
		good := p.blocks
		for what, change := range map[string]func(b *linearizability.Block){
			"another index":    func(b *linearizability.Block) { b.Index += 1000 },
			"another session":  func(b *linearizability.Block) { b.Session++ },
			"another sequence": func(b *linearizability.Block) { b.First += 1 << 20 },
			"another value":    func(b *linearizability.Block) { b.Stamp += 1 << 20; b.Reads = 0 },
			"no such slot":     func(b *linearizability.Block) { b.Slot = 1 << 30 },
		} {
			p.blocks = append([]linearizability.Block(nil), good...)
			at := n - 1
			for p.blocks[at].Reads == p.blocks[at].Count { // reads have no value
				at--
			}
			p.blocks = p.blocks[:at+1]
			change(&p.blocks[at])
			if audit, err := auditLogs(logs, all, p); err != nil || audit.Lost == 0 || len(audit.Findings) == 0 {
				t.Errorf("%v, %s: %+v, %v", api, what, audit, err)
			}
		}
	}
}

// TestRestarted checks that a restart may add only commands whose outcome was unknown. A stricter check would raise
// false alarms after an overload, and a looser one would miss lost log entries.
func TestRestarted(t *testing.T) {
	for _, c := range []struct {
		before, after, unknown uint64
		ok                     bool
	}{{10, 10, 0, true}, {10, 12, 2, true}, {10, 12, 5, true}, {10, 13, 2, false}, {10, 9, 0, false},
		{10, 9, 5, false}} {
		if why := restarted(c.before, c.after, c.unknown); (why == "") != c.ok {
			t.Errorf("%+v: %q", c, why)
		}
	}
}
