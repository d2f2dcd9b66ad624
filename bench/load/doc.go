// Package load generates the load for a benchmark and measures the results.
//
// Run drives a set of targets, one per client. In a closed loop, each client keeps a fixed number of operations in
// flight. In an open loop, operations are due at scheduled times, regardless of how the target responds. Run returns
// latency histograms, per-interval statistics, a fine-grained timeline for measuring unavailability after faults, and a
// ledger for the safety audit. A target is a client of the engine (see NewTarget) or any other implementation of Target.
//
// # What is measured
//
// Each operation has three timestamps:
//
//	due           when the schedule calls for it: start + i/rate, or after an
//	              exponential gap; in a closed loop, when it is sent
//	sent          when it is handed to the target
//	acknowledged  when the target completes it
//
// These give three durations:
//
//	response = acknowledged - due   the latency that a user sees
//	service  = acknowledged - sent  the latency that the target sees
//	lag      = sent - due           the wait in the generator
//
// A generator that waits for a stalled target before sending more hides the stall: it records one slow sample where
// real users would have seen thousands. Gil Tene calls this coordinated omission. To avoid it, an operation that cannot
// be sent on time keeps its original due time. No correction is applied afterwards, and no due operation is left out.
// Operations that are still unsent when the drain ends are counted in Result.Unsent and make the run invalid.
//
// Lag has two causes: the client is at its in-flight limit and must wait for replies, or the generator itself is late.
// Result.OwnLag measures the second. If it is large, the result describes the generator rather than the target, and
// Result.Judge declares it invalid.
//
// Every operation has exactly one of three outcomes: acknowledged, certainly not executed, or unknown. Only
// acknowledged operations have a latency.
//
// # Overhead
//
// The generator shares the machine with the system it measures, so it does little work. For each command it only writes
// the command's bytes. Everything else happens once per block (a batch of commands): reading the clock, updating the
// histograms, locking the ledger and calling the target. An open loop does record each operation separately, because
// each has its own due time.
//
// The generator does not allocate, and it sleeps in the kernel instead of spinning. Against a target that does nothing,
// it generates tens of millions of commands per second.
//
// # Goroutines
//
//   - There is one worker goroutine per core. A worker owns its clients, their submissions and a recorder. It never
//     blocks on a target.
//   - The goroutine that calls Run keeps time. It closes intervals, handles cancellation and ends the drain.
//   - Completions run on the targets' goroutines. A completion timestamps the submission and pushes it onto the
//     worker's lock-free inbox.
//
// # Several processes
//
// If one process cannot generate enough load, several can share it. Each one runs a Part of the clients on a common
// clock, reports its intervals as Pulses, and reports its final result as a Share. Gather combines these into one
// Result. Histograms are merged bucket by bucket, so the result is the same as a single recorder would have produced.
// Result.Judge checks the lag and CPU time of each process separately.
//
// # Reproducibility
//
// The seed determines what is sent and when it is due. Client w uses rand.NewPCG(seed, w), and each value is a function
// of the seed and the number of its write. All other timing varies from run to run.
package load
