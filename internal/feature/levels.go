package feature

import "fmt"

// This file compares what a build supports with what a cluster's log may hold. Package identity decides when that
// rises.

// Levels holds a level of the engine and a version of the state machine. They rise independently.
type Levels struct{ Level, Version int }

// Min returns the lower level and the lower version of l and o.
func (l Levels) Min(o Levels) Levels { return Levels{min(l.Level, o.Level), min(l.Version, o.Version)} }

// Max returns the higher level and the higher version of l and o.
func (l Levels) Max(o Levels) Levels { return Levels{max(l.Level, o.Level), max(l.Version, o.Version)} }

// Covers reports whether neither number of o is higher than l's.
func (l Levels) Covers(o Levels) bool { return l.Max(o) == l }

// Check returns an error unless a build that supports l can execute a log that has reached the given levels.
func (l Levels) Check(reached Levels) error {
	const format = "the cluster is at %s %d, this build supports %[1]s %[3]d%s. " +
		"Nothing is wrong with the data: run the build that wrote it"
	switch {
	case reached.Level > l.Level:
		return fmt.Errorf(format, "level", reached.Level, l.Level, "")
	case reached.Version > l.Version:
		return fmt.Errorf(format, "state machine version", reached.Version, l.Version, " (Config.StateMachineVersion)")
	}
	return nil
}
