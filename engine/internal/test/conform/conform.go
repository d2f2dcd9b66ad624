// Package conform is a conformance suite for Paxos implementations. Each case is a text
// file in cases/ that lists a schedule and its expected outcome. The suite runs against any implementation that lets it
// control message delivery (see Cluster), and depends only on the standard library.
//
//	for _, c := range Cases() {
//		if err := Run(c, newCluster); err != nil { ... }
//	}
//
// Each case targets one classic mistake, so the name of a failing case identifies the bug. The case's header describes
// the mistake and cites the rule. After every step, the suite also checks these invariants:
//   - All nodes learn the same value in a slot.
//   - A learned value was proposed, and never changes.
//   - A classic round proposes one value per slot. In a fast round, each node votes once per slot.
//   - A node reports only votes that it was asked to cast.
//
// FastCases returns separate cases for implementations of Fast Paxos.
//
// The files toy_*_test.go hold a small implementation with a switch for each mistake. The suite is tested against it,
// the engine's modes and package single.
package conform

import (
	"embed"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// Kind classifies a message in terms that all implementations share.
type Kind string

// These are the message kinds. A message that serves two purposes has the kind that is listed first.
const (
	Prepare  Kind = "prepare"  // phase 1a
	Promise  Kind = "promise"  // phase 1b, granted
	Reject   Kind = "reject"   // phase 1b or 2b, refused
	Accept   Kind = "accept"   // phase 2a
	Accepted Kind = "accepted" // phase 2b, granted
	Other    Kind = "other"    // any other message, such as a heartbeat or a commit notice
)

// Noop is the value of a slot that was filled with a no-op. The suite never proposes it.
const Noop = "no-op"

// Message is the suite's view of a message on the network.
type Message struct {
	From, To int
	Kind     Kind
	Slot     int    // set for Accept and Accepted; constant in a single-decree implementation
	Last     int    // last slot of the range that an Accepted covers, or 0 if it covers only Slot
	Round    uint64 // ballot of an Accept or Accepted, as a number unique to the round
	Fast     bool   // whether an Accept or Accepted belongs to a fast round
	Value    string // set for Accept, and for Accepted in a fast round
}

// Cluster is an implementation under test. It starts with nodes 1 to n, an empty network and empty disks, and acts only
// when the suite calls it. A node's messages to itself bypass the network. A message that must wait for the sender's
// disk appears on the network only after Sync.
type Cluster interface {
	// Propose makes a node start a round for a value. A leader, which needs no new round, proposes the value at once.
	// Any exchange before phase 1, such as a pre-vote, happens inside this call.
	Propose(node int, value string)
	// Again makes a node whose round was preempted start a new round for the same value.
	Again(node int)
	// Net returns the messages on the network, oldest first. Deliver, Drop and Repeat take an index into that list.
	// Repeat delivers a message and also leaves it on the network. A message delivered to a crashed node is lost.
	Net() []Message
	Deliver(i int)
	Drop(i int)
	Repeat(i int)
	// Sync makes a node's writes durable. It does nothing in an implementation without a disk.
	Sync(node int)
	// Crash stops a node and discards its unsynced writes. Restart starts the node again from its disk.
	Crash(node int)
	Restart(node int)
	// Time advances every node's clock far enough to resend unanswered messages.
	Time()
	// Learned returns the values, by slot, that a running node has learned since it started.
	Learned(node int) map[int]string
	Close()
}

// Case is one test scenario.
type Case struct {
	Name  string   // file name without the extension
	About string   // header comment, which describes the mistake and cites the rule
	Tags  []string // optional features that the case requires; see Case.Needs
	Nodes int
	steps []step
}

// Needs reports whether the case requires an optional feature. The only feature is "disk", which means that Sync, Crash
// and Restart are implemented.
func (c *Case) Needs(tag string) bool { return slices.Contains(c.Tags, tag) }

type step struct {
	line  int
	words []string
}

//go:embed cases/*.txt cases/fast/*.txt
var files embed.FS

// Cases returns the cases for classic Paxos, sorted by name.
func Cases() []*Case { return mustLoad("cases") }

// FastCases returns the cases for Fast Paxos. They assume that node 1 has already opened a fast round, and that the
// Cluster methods behave as follows:
//   - Propose sends a value directly to the acceptors, in the open round or, if none is open, in the next one.
//   - Again makes a node the coordinator of a new round.
//   - Time advances the running nodes' clocks far enough for a coordinator to recover its undecided slots.
func FastCases() []*Case { return mustLoad("cases/fast") }

func mustLoad(dir string) []*Case {
	all, err := Load(files, dir)
	if err != nil {
		panic("BUG: conform: " + err.Error())
	}
	return all
}

// Load reads the cases in a directory. Each case is a file named *.txt with these lines:
//
//	# comment                          comments before the first command describe the case
//	needs TAG                          require an optional feature
//	nodes N                            start nodes 1 to N; must be the first command
//	propose NODE VALUE                 call Cluster.Propose
//	again NODE                         call Cluster.Again
//	deliver MESSAGES                   deliver all matching messages; fail if there are none
//	offer MESSAGES                     deliver all matching messages, if any
//	repeat N MESSAGES                  deliver each message N times and leave it on the network
//	drop MESSAGES                      drop all matching messages, if any
//	sync NODE|all                      call Cluster.Sync
//	crash NODE, restart NODE           call Cluster.Crash or Cluster.Restart
//	wait                               let time pass
//	settle                             repeatedly deliver and sync everything and let time pass
//	expect MESSAGES                    a matching message is on the network
//	expect no MESSAGES                 no matching message is on the network
//	expect learned NODE|all VALUE      the node, or every running node, has learned VALUE
//	expect learned NODE|all nothing    it has learned no value other than no-ops
//	expect learned NODE|all something  it has learned some value
//
// MESSAGES is KIND [from NODE] [to NODE] [of VALUE]. The kind "any" matches every kind.
func Load(fsys fs.FS, dir string) ([]*Case, error) {
	names, err := fs.Glob(fsys, dir+"/*.txt")
	if err != nil {
		return nil, err
	}
	var all []*Case
	for _, name := range names {
		text, err := fs.ReadFile(fsys, name)
		if err != nil {
			return nil, err
		}
		base := name[strings.LastIndexByte(name, '/')+1:]
		c, err := Parse(strings.TrimSuffix(base, ".txt"), string(text))
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// Parse reads one case.
func Parse(name, text string) (*Case, error) {
	c := &Case{Name: name}
	for i, line := range strings.Split(text, "\n") {
		comment, isComment := strings.CutPrefix(line, "#")
		words := strings.Fields(line)
		switch {
		case isComment:
			if c.Nodes == 0 {
				c.About = strings.TrimSpace(c.About + " " + strings.TrimSpace(comment))
			}
		case len(words) == 0:
		case words[0] == "needs" && len(words) == 2:
			c.Tags = append(c.Tags, words[1])
		case words[0] == "nodes" && len(words) == 2 && c.Nodes == 0:
			n, err := number(words[1], 64)
			if err != nil {
				return nil, fmt.Errorf("conform: %s:%d: %w", name, i+1, err)
			}
			c.Nodes = n
		default:
			s := step{i + 1, words}
			if err := c.check(&s); err != nil {
				return nil, fmt.Errorf("conform: %s:%d: %q: %w", name, i+1, line, err)
			}
			c.steps = append(c.steps, s)
		}
	}
	if len(c.steps) == 0 || c.About == "" {
		return nil, fmt.Errorf("conform: %s: a case needs a header comment and at least one step", name)
	}
	return c, nil
}

func number(word string, most int) (n int, err error) {
	if _, err := fmt.Sscanf(word, "%d", &n); err != nil || n < 1 || n > most || fmt.Sprint(n) != word {
		return 0, fmt.Errorf("%q: need a number from 1 to %d", word, most)
	}
	return n, nil
}

// check validates a step's syntax before the case runs.
func (c *Case) check(s *step) error {
	if c.Nodes == 0 {
		return fmt.Errorf("the first command must be nodes")
	}
	node := func(i int, orAll bool) error {
		if orAll && s.words[i] == "all" {
			return nil
		}
		_, err := number(s.words[i], c.Nodes)
		return err
	}
	w := s.words
	switch {
	case len(w) == 3 && w[0] == "propose":
		return node(1, false)
	case len(w) == 2 && (w[0] == "again" || w[0] == "crash" || w[0] == "restart"):
		return node(1, false)
	case len(w) == 2 && w[0] == "sync":
		return node(1, true)
	case len(w) == 1 && (w[0] == "settle" || w[0] == "wait"):
		return nil
	case len(w) == 4 && w[0] == "expect" && w[1] == "learned":
		return node(2, true)
	case len(w) > 2 && w[0] == "repeat":
		if _, err := number(w[1], 100); err != nil {
			return err
		}
		_, err := c.parsePattern(w[2:])
		return err
	case len(w) > 2 && w[0] == "expect" && w[1] == "no":
		_, err := c.parsePattern(w[2:])
		return err
	case len(w) > 1 && (w[0] == "deliver" || w[0] == "offer" || w[0] == "drop" || w[0] == "expect"):
		_, err := c.parsePattern(w[1:])
		return err
	}
	return fmt.Errorf("unknown command, or wrong number of arguments")
}

// pattern selects messages. A zero field matches any value.
type pattern struct {
	kind     Kind
	from, to int
	value    string
}

func (c *Case) parsePattern(words []string) (p pattern, err error) {
	switch p.kind = Kind(words[0]); p.kind {
	case "any":
		p.kind = ""
	case Prepare, Promise, Reject, Accept, Accepted, Other:
	default:
		return p, fmt.Errorf("unknown message kind %q", words[0])
	}
	for w := words[1:]; len(w) > 0; w = w[2:] {
		if len(w) == 1 {
			return p, fmt.Errorf("%q needs an argument", w[0])
		}
		switch w[0] {
		case "from":
			p.from, err = number(w[1], c.Nodes)
		case "to":
			p.to, err = number(w[1], c.Nodes)
		case "of":
			p.value = w[1]
		default:
			err = fmt.Errorf("%q: need from, to or of", w[0])
		}
		if err != nil {
			return p, err
		}
	}
	return p, nil
}

func (p *pattern) matches(m *Message) bool {
	return (p.kind == "" || p.kind == m.Kind) && (p.from == 0 || p.from == m.From) && (p.to == 0 || p.to == m.To) &&
		(p.value == "" || p.value == m.Value)
}
