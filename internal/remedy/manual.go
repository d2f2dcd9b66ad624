package remedy

import (
	"strings"

	"github.com/paxbench/paxbench/wire"
)

// This file renders the help and the manual's table from typical cases.

// example returns a case for a member. Its ID is 0, which the text shows as a placeholder.
func example(cause Cause, members int) Case {
	c := Case{Cause: cause, Verdict: Damaged, Situation: Situation{Whole: true}}
	for id := range wire.NodeID(members) {
		c.Members = append(c.Members, id)
	}
	return c
}

type row struct {
	what string
	c    Case
}

func usual(what string, cause Cause) row { return row{what, example(cause, MinMembers)} }

func (r row) with(change func(*Case)) row {
	change(&r.c)
	return r
}

// commonRows are the cases that both the help and the manual show.
func commonRows() []row {
	return []row{
		usual("The log is lost", LogGone),
		usual("The log is corrupt", CorruptLog),
		usual("The store is damaged or missing", StoreDamaged),
		usual("A file cannot be opened", NoAccess),
		row{"The log is lost, and the directory shows no other voter", example(LogGone, 1)}.
			with(func(c *Case) { c.Whole = false }),
	}
}

func rareRows() []row {
	return []row{
		usual("The log is lost, and --quorum lets the node alone form a quorum", LogGone).
			with(func(c *Case) { c.NeedsAll = true }),
		usual("The log of a read replica is lost", LogGone).with(func(c *Case) { c.ReadReplica = true }),
		usual("The log of a removed node is lost", LogGone).with(func(c *Case) { c.Removed = true }),
		usual("A snapshot that the log needs is lost", SnapshotGone),
		usual("The same, and the node refuses to start without a flag", SnapshotGone).
			with(func(c *Case) { c.Unattended = true }),
		usual("The log has diverged", Diverged),
		usual("The file standing is damaged", StandingBad),
		usual("The last write is damaged", UnrepairedTail),
		{"The same, and the node alone is a quorum", example(TornTail, 1)},
		usual("The node has discarded an unfinished write, and does not vote", Recovering).
			with(func(c *Case) { c.Verdict = UnfinishedWrite }),
		usual("The node runs on a copy of its directory, and does not vote", Recovering).
			with(func(c *Case) { c.Verdict = Copied }),
		usual("The node recovers, and so do too many others", Stuck),
		usual("The same, and the node has set its log aside, or a member has found its directory outdated", Stuck).with(func(c *Case) { c.Verdict = Lost }),
	}
}

// sentences returns the remedy of a row as prose.
func (r row) sentences() string {
	lines := For(r.c).Brief()
	for i, line := range lines {
		lines[i] = strings.ToUpper(line[:1]) + line[1:]
	}
	return strings.Join(lines, ". ")
}

// Help returns a list with an item for each common case. The caller wraps the lines.
func Help() (list string) {
	for _, r := range commonRows() {
		list += "  -  " + r.what + ". " + r.sentences() + ".\n"
	}
	return list
}

// Table returns the Markdown table of remedies in docs/reference/remedies.md.
func Table() string {
	table := "| What has happened | Remedy |\n|---|---|\n"
	for _, r := range append(commonRows(), rareRows()...) {
		table += "| " + r.what + " | " + r.sentences() + " |\n"
	}
	return table
}
