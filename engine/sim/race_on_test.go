//go:build race

package sim

// raceEnabled lets tests run fewer schedules under the race detector, which makes them ten times slower.
const raceEnabled = true
