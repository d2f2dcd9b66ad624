package sim

import "testing"

// BenchmarkSchedule runs three-node schedules one after another, as a Batch does. Run it with GOMAXPROCS=1. It reports
// schedules/s, and also events/s, which does not depend on the length of the schedules.
func BenchmarkSchedule(b *testing.B) {
	events := 0
	b.ReportAllocs()
	for i := range b.N {
		r := Run(Options{Seed: uint64(1 + i), Nodes: 3})
		if r.Violation != nil {
			b.Fatal(r.Violation)
		}
		events += r.Events
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "schedules/s")
	b.ReportMetric(float64(events)/b.Elapsed().Seconds(), "events/s")
	b.ReportMetric(float64(events)/float64(b.N), "events/schedule")
}
