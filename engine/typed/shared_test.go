package typed

import (
	"io"
	"maps"
	"slices"
	"testing"
	"time"
)

type tagged struct {
	Tags  []string
	Marks map[string]int
}

type sharing struct {
	All, Current map[string]int
	Queue, Head  []int
	ByID         map[int]tagged
	First, Last  *tagged
	Due          time.Time
}

func (s *sharing) separate() {
	s.All = maps.Clone(s.All)
	s.Current = maps.Clone(s.Current)
	s.Queue = slices.Clone(s.Queue)
	s.Head = slices.Clone(s.Head)
}

// A state that would behave differently after a restart must not be saved, even if a clone hides the reason. The log then
// stays, and its replay gives the same state. States that come back as they are must still be saved.
func TestStateThatWouldChangeIsNotSaved(t *testing.T) {
	const shared = "share a map or a slice"
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		edit func(*sharing)
		want string
	}{
		"map":             {func(s *sharing) { s.All["a"] = 1; s.Current = s.All }, shared},
		"empty map":       {func(s *sharing) { s.Current = s.All }, shared},
		"map in a record": {func(s *sharing) { s.ByID[1] = tagged{Marks: s.All} }, shared},
		"map in a target": {func(s *sharing) { s.First = &tagged{Marks: s.All} }, shared},
		"part of a slice": {func(s *sharing) { s.Queue = []int{1, 2, 3}; s.Head = s.Queue[1:2] }, shared},
		"slice in a record": {func(s *sharing) {
			s.ByID[1] = tagged{Tags: []string{"a"}}
			s.ByID[2] = s.ByID[1]
		}, shared},
		"zone": {func(s *sharing) { s.Due = now.In(time.FixedZone("east", 3600)) }, `sharing.Due: the time has the zone "east"`},

		"pointer":      {func(s *sharing) { s.First = &tagged{[]string{"a"}, map[string]int{}}; s.Last = s.First }, ""},
		"two halves":   {func(s *sharing) { all := []int{1, 2}; s.Head, s.Queue = all[:1:1], all[1:] }, ""},
		"same as UTC":  {func(s *sharing) { s.Due = now.In(time.FixedZone("UTC", 0)) }, ""},
		"empty slices": {func(s *sharing) { s.Queue = []int{}; s.Head = s.Queue }, ""},
	} {
		for how, app := range map[string]*App[sharing]{"": New[sharing](), ", cloned": New[sharing]().Clone((*sharing).separate)} {
			t.Run(name+how, func(t *testing.T) {
				m, _ := start(app)
				m.makeMaps()
				c.edit(&m.state)
				view, err := m.Snapshot()
				if err == nil {
					_, err = view.WriteTo(io.Discard)
				}
				if c.want == "" {
					check(t, err)
				} else {
					expectError(t, err, c.want)
				}
			})
		}
	}
}
