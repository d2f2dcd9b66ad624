package experiment

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/setting"
)

// This file builds the points of a sweep from flags of the run command.

// A PointBuilder builds points. The command supplies it, because only the command can parse flags.
type PointBuilder struct {
	Table setting.Table                                              // the settings of a run
	Parse func(flags []string) (*bench.Config, setting.Flags, error) // parses and validates flags of a run
}

// Combine returns a point for every combination of the axes in every round. The points of a round share their seed,
// which is seed in the first round, unless an axis sets it. All points share their timeout. Combine returns an error if
// any combination is invalid.
func (b PointBuilder) Combine(axes []Axis, rounds int, seed uint64) ([]Point, error) {
	all, err := b.combine(axes, rounds, seed)
	if err != nil {
		return nil, err
	}
	var sides []result.Config
	for _, p := range all {
		sides = append(sides, p.Config.Recorded())
	}
	timeout, err := runner.SharedTimeout(sides)
	if err != nil || timeout == 0 {
		return all, err
	}
	return b.combine(axes, rounds, seed, "--timeout="+timeout.String())
}

// combine gives the flags in shared to every point.
func (b PointBuilder) combine(axes []Axis, rounds int, seed uint64, shared ...string) ([]Point, error) {
	all, err := Combine(axes, rounds)
	if err != nil {
		return nil, fmt.Errorf("--vary: %w", err)
	}
	for i := range all {
		p := &all[i]
		flags := []string{fmt.Sprint("--seed=", seed+uint64(p.Repeat-1))}
		for _, s := range p.Settings {
			// An empty value for a repeatable flag means "none", as in a run without faults.
			if s.Value != "" || !slices.ContainsFunc(b.Table.Only(s.Name), repeatable) {
				flags = append(flags, "--"+s.Name+"="+s.Value)
			}
		}
		if err := b.Set(p, append(flags, shared...)); err != nil {
			return nil, fmt.Errorf("--vary, at %s: %w", p, err)
		}
	}
	return all, nil
}

func repeatable(s setting.Setting) bool {
	p, _ := s.Value.(setting.Parser)
	return p.Repeated
}

// Set gives p the configuration that flags stand for, and the settings that identify it. Those include the defaults,
// because they may differ between versions.
func (b PointBuilder) Set(p *Point, flags []string) error {
	config, parsed, err := b.Parse(flags)
	if err != nil {
		return err
	}
	p.Config = *config
	for _, s := range b.Table {
		if !s.Local || slices.ContainsFunc(p.Settings, func(v Setting) bool { return v.Name == s.Name }) {
			p.All = append(p.All, s.Name+"="+strings.TrimSpace(parsed.Text(s.Name)))
		}
	}
	slices.Sort(p.All)
	return nil
}
