package paxbench_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "redraw the diagrams in docs/learn")

// diagramBlock matches a Mermaid block and the comment that names its trace:
//
//	<!-- trace NAME from "COMMAND" until "COMMAND" -->
//
// Both bounds are optional. Each selects the first command that starts with its text, and "until" is exclusive.
var diagramBlock = regexp.MustCompile(
	`(?s)(<!-- trace (\w+)(?: from "([^"]+)")?(?: until "([^"]+)")? -->\n)` + "```mermaid\n.*?```")

// A change to the protocol could leave the manual teaching messages that the engine no longer sends. TestTraces in
// engine/paxos compares the traces with the code, and this test compares the diagrams with the traces.
func TestDiagramsMatchTraces(t *testing.T) {
	paths, err := filepath.Glob("docs/learn/*.md")
	if err != nil || len(paths) == 0 {
		t.Fatalf("%d pages in docs/learn, %v", len(paths), err)
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			page := string(text)
			drawn := 0
			want := diagramBlock.ReplaceAllStringFunc(page, func(block string) string {
				drawn++
				m := diagramBlock.FindStringSubmatch(block)
				return m[1] + "```mermaid\n" + drawTrace(t, m[2], m[3], m[4]) + "\n```"
			})
			if all := strings.Count(page, "```mermaid"); drawn == 0 || drawn != all {
				t.Fatalf("%d of %d diagrams name a trace, want all and at least one", drawn, all)
			}
			if page == want {
				return
			}
			if !*update {
				t.Fatal("a diagram is stale: run 'go test . -run TestDiagrams -update', and reread the text around it")
			}
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// traceStep matches a command of a trace, and its output.
var traceStep = regexp.MustCompile(`(?m)^(.+)\n----\n((?:.+\n)*)`)

// drawTrace returns a sequence diagram of the part of a trace between two commands.
func drawTrace(t *testing.T, name, from, until string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("engine/paxos/testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	steps := traceStep.FindAllStringSubmatch(string(text), -1)
	find := func(command string) int {
		i := slices.IndexFunc(steps, func(step []string) bool { return strings.HasPrefix(step[1], command) })
		if i < 0 {
			t.Fatalf("trace %s has no command %q", name, command)
		}
		return i
	}
	steps = steps[find("cluster nodes=3")+1:]
	steps = steps[find(from):]
	if until != "" {
		steps = steps[:find(until)]
	}
	d := diagram{"sequenceDiagram"}
	for node := 1; node <= 3; node++ {
		d = append(d, fmt.Sprintf("participant N%d as Node %[1]d", node))
	}
	for _, step := range steps {
		command := step[1]
		if !d.draw(commandRules, command) {
			t.Fatalf("trace %s: cannot draw %q; add it to commandRules", name, command)
		}
		rules := outputRules
		if strings.HasSuffix(command, " verbose") {
			rules = slices.Concat(electionRules, outputRules)
		}
		for line := range strings.SplitSeq(step[2], "\n") {
			for _, r := range labelRules {
				line = r.pattern.ReplaceAllString(line, r.template)
			}
			d.draw(rules, line)
		}
	}
	return strings.Join(d, "\n    ")
}

// diagram holds the lines of a Mermaid sequence diagram.
type diagram []string

// draw applies the first rule that matches a line of a trace, and reports whether there is one. Consecutive notes over
// the same node share a box.
func (d *diagram) draw(rules []diagramRule, line string) bool {
	for _, r := range rules {
		match := r.pattern.FindStringSubmatchIndex(line)
		if match == nil {
			continue
		}
		drawn := string(r.pattern.ExpandString(nil, r.template, line, match))
		place, label, _ := strings.Cut(drawn, ": ")
		last := &(*d)[len(*d)-1]
		if strings.HasPrefix(place, "Note") && strings.HasPrefix(*last, place+": ") {
			*last += "<br/>" + label
		} else if drawn != "" {
			*d = append(*d, drawn)
		}
		return true
	}
	return false
}

// diagramRule translates text of a trace. An empty template leaves the text out.
type diagramRule struct {
	pattern  *regexp.Regexp
	template string
}

func drawAs(pattern, template string) diagramRule {
	return diagramRule{regexp.MustCompile(pattern), template}
}

var commandRules = []diagramRule{
	drawAs(`^propose node=(\d) values=\((.*)\)`, "Note over N$1: is asked to propose $2"),
	drawAs(`^sync node=(\d)`, "Note over N$1: fsync"),
	drawAs(`^crash node=(\d)`, "Note over N$1: crashes"),
	drawAs(`^isolate node=(\d)`, "Note over N$1: is cut off"),
	drawAs(`^heal`, "Note over N1,N3: the network is repaired"),
	drawAs(`^elect node=(\d) verbose`, "Note over N1,N3: node $1 starts an election (fsyncs not shown)"),
	drawAs(`^elect node=(\d)`, "Note over N1,N3: node $1 starts an election (messages not shown)"),
	drawAs(`^settle`, "Note over N1,N3: more messages and fsyncs, not shown"),
	drawAs(`^tick node=(\d)`, "Note over N$1: time passes"),
	drawAs(`^(deliver|drop|repeat|status)`, ""),
}

// outputRules draw a message when it arrives or is lost, because the order of arrival decides the outcome.
var outputRules = []diagramRule{
	drawAs(`^(\d)->(\d) (.*)`, "N$1->>N$2: $3"),
	drawAs(`^lost: .* Heartbeat`, ""),
	drawAs(`^lost: (\d)->(\d) (.*)`, "N$1--xN$2: $3 (lost)"),
	drawAs(`^  (\d): records Accept (slot \d+) at \S+ (.*)`, "Note over N$1: votes for $3 in $2"),
	drawAs(`^  (\d): chosen (slot \d+) at \S+ (.*)`, "Note over N$1: delivers $2 = $3"),
	drawAs(`^  (\d): leading at ([\d.]+)`, "Note over N$1: leads at $2"),
	drawAs(`^  (\d): lost leadership`, "Note over N$1: steps down"),
	drawAs(`^  (\d): displaced .* to (slot \d+)`, "Note over N$1: moves its value to $2"),
}

// electionRules draw a message when it is sent, because the trace of an election does not list arrivals.
var electionRules = []diagramRule{
	drawAs(`^  \d: to \d (Probe|Heartbeat)`, ""),
	drawAs(`^  (\d): to (\d) (.*)`, "N$1->>N$2: $3"),
}

// labelRules remove the details that a beginner does not need.
var labelRules = []diagramRule{
	drawAs(` \(waits for the disk\)|, part 1 of 1|, chosen 0| round 0`, ""),
	drawAs(`tag (\d)\.\d+`, "node $1's value"),
}
