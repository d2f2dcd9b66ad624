package explore

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/wire"
)

// Scope sets the bounds of a search, which enumerates everything that can happen within them.
type Scope struct {
	Name  string
	About string
	Long  bool // whether the search takes minutes or more, which is too long for go test

	Nodes     int
	Campaigns []int     // number of elections that each node may start, beginning with node 1
	Values    []int     // number of values that each node may propose, as leader or in a fast round
	Slots     wire.Slot // highest slot; a new leader's barrier no-op uses up one slot
	Crashes   int       // total number of crashes, each followed by a restart
	Repeats   int       // number of duplicate messages that a node may receive, or Any
	Turn      int       // messages that a node may receive in one loop iteration; 0 means 1
	Reads     int       // number of linearizable reads that each leader may serve
	Led       bool      // start with node 1 as leader, slot 1 learned by all and an empty network
	Beats     Beats     // which heartbeats are delivered
	Fetches   bool      // whether followers fetch the chosen slots that they missed
	Missed    bool      // whether they also fetch open slots, as they do after dropping Accepts; requires Fetches
	Probes    bool      // whether pre-votes are explored; otherwise they always succeed
	Fast      bool      // use fast mode instead of Multi-Paxos
}

// Beats selects which heartbeats can be delivered.
type Beats uint8

const (
	BeatElected Beats = iota // only the heartbeat that a leader sends when it is elected
	BeatNever                // no heartbeats
	BeatAlways               // leaders may send further heartbeats at any time
)

// Any is the value of Scope.Repeats that lets a message be delivered any number of times.
const Any = -1

// Scopes returns the predefined scopes, small ones first.
func Scopes() []Scope {
	return []Scope{
		{Name: "one", About: "one proposer, one election, one crash: tests durability",
			Nodes: 3, Campaigns: []int{1}, Values: []int{1}, Slots: 2, Crashes: 1, Repeats: Any},
		{Name: "elections", About: "two proposers and one crash in one slot: tests promises, ballots and earlier votes",
			Nodes: 3, Campaigns: []int{1, 1}, Slots: 1, Crashes: 1, Repeats: Any},
		{Name: "turns", About: "a node handles two messages before its output is collected",
			Nodes: 3, Campaigns: []int{1, 1}, Slots: 1, Repeats: 0, Turn: 2, Beats: BeatNever},
		{Name: "probes", About: "elections with real pre-votes",
			Nodes: 3, Campaigns: []int{1, 1}, Slots: 1, Repeats: Any, Probes: true},
		{Name: "reads", About: "reads at an old and a new leader",
			Nodes: 3, Campaigns: []int{0, 1}, Values: []int{1}, Slots: 2, Repeats: Any, Led: true, Reads: 1},
		{Name: "fetch", About: "a follower fetches the chosen slots that it missed",
			Nodes: 3, Campaigns: []int{1}, Values: []int{1}, Slots: 2, Repeats: Any, Beats: BeatAlways, Fetches: true},
		{Name: "takeover", About: "a leader with a value in flight, another node that takes over, and a crash",
			Nodes: 3, Campaigns: []int{0, 1}, Values: []int{1, 1}, Slots: 2, Repeats: Any, Crashes: 1, Led: true},
		{Name: "watermark", About: "a node holds an old vote when a new leader announces the slot as chosen",
			Nodes: 3, Campaigns: []int{0, 1}, Values: []int{1}, Slots: 2, Repeats: Any, Led: true, Beats: BeatAlways},
		{Name: "gap", About: "two values in flight when another takes over: a hole below a vote",
			Nodes: 3, Campaigns: []int{0, 1}, Values: []int{2}, Slots: 3, Repeats: Any, Led: true},
		{Name: "collide", About: "a fast round: two nodes offer values for one slot, and the coordinator decides it",
			Nodes: 3, Values: []int{1, 1}, Slots: 2, Repeats: Any, Led: true, Fast: true},
		{Name: "back", About: "the first leader takes over again: votes at several ballots in a slot",
			Nodes: 3, Campaigns: []int{1, 1}, Values: []int{1, 1}, Slots: 2, Repeats: Any, Led: true, Long: true},
		// This scope has over 200 million states, so 'make explore' leaves it out. Its planted bug is found much earlier.
		{Name: "late", About: "a Fetch for an open slot is answered after its sender was elected and deposed",
			Nodes: 3, Campaigns: []int{1, 1}, Values: []int{1}, Slots: 2, Repeats: Any, Led: true, Beats: BeatNever,
			Fetches: true, Missed: true, Long: true},
		{Name: "contest", About: "two proposers in a new cluster, one contested slot, no crash",
			Nodes: 3, Campaigns: []int{1, 1}, Values: []int{1}, Slots: 2, Repeats: Any, Long: true},
		{Name: "full", About: "two proposers, two slots, loss, repetition, any order, and a crash at any moment",
			Nodes: 3, Campaigns: []int{0, 1}, Values: []int{2, 1}, Slots: 3, Crashes: 1, Repeats: Any, Led: true,
			Long: true},
		{Name: "fast", About: "a fast round: two values collide and are recovered, with a crash at any moment",
			Nodes: 3, Values: []int{1, 1}, Slots: 2, Crashes: 1, Repeats: Any, Led: true, Fast: true, Long: true},
		{Name: "successor", About: "a fast round with a value in flight, and another coordinator that takes over",
			Nodes: 3, Campaigns: []int{0, 1}, Values: []int{1}, Slots: 2, Repeats: Any, Led: true, Fast: true,
			Beats: BeatNever, Long: true},
		{Name: "rival", About: "successor with two values: too large for memory, but finds bugs early",
			Nodes: 3, Campaigns: []int{0, 1}, Values: []int{1, 0, 1}, Slots: 2, Repeats: Any, Led: true, Fast: true,
			Beats: BeatNever, Long: true},
	}
}

// Find returns the predefined scope with the given name.
func Find(name string) (Scope, error) {
	var names []string
	for _, s := range Scopes() {
		if s.Name == name {
			return s, nil
		}
		names = append(names, s.Name)
	}
	return Scope{}, fmt.Errorf("explore: unknown scope %q; choose from %s", name, strings.Join(names, ", "))
}

func (s *Scope) String() string {
	repeats := "any number of"
	if s.Repeats != Any {
		repeats = fmt.Sprint(s.Repeats)
	}
	text := fmt.Sprintf("%d nodes, elections %v, values %v, %d slots, %d crashes, %s repeats", s.Nodes, s.Campaigns,
		s.Values, s.Slots, s.Crashes, repeats)
	for _, more := range []struct {
		on   bool
		what string
	}{
		{s.Fast, "mode fast"}, {s.Led, "node 1 leads"}, {s.Turn > 1,
			fmt.Sprintf("%d messages per loop iteration", s.Turn)}, {s.Reads > 0, fmt.Sprintf("%d reads", s.Reads)},
		{s.Beats == BeatAlways, "heartbeats at any time"}, {s.Beats == BeatNever, "heartbeats lost"},
		{s.Fetches, "fetches"}, {s.Missed, "dropped Accepts"}, {s.Probes, "pre-votes"},
	} {
		if more.on {
			text += ", " + more.what
		}
	}
	return text
}

// of returns list[i], or 0 if the list is too short.
func of[T any, I int | wire.Slot](list []T, i I) (v T) {
	if int(i) < len(list) {
		return list[i]
	}
	return v
}

// Reductions selects the optimizations that shrink the state space without changing the verdict. TestReductions
// disables each in turn to confirm this on a small scope. The soundness argument for each is next to its
// implementation.
type Reductions struct {
	Unread bool // clear unread message fields and drop messages that have no effect (message.go)
	Stale  bool // omit the fields that a replica's current role does not use (encode.go)
	Sync   bool // sync a follower's disk immediately once no crashes are left (search.go)
}

// AllReductions enables every reduction. It is the default.
var AllReductions = Reductions{Unread: true, Stale: true, Sync: true}
