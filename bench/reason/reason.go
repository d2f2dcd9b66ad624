// Package reason lists the reasons why a measurement can be invalid. Verdicts and exit codes depend on a reason's Code.
// Its text is only for people.
package reason

import "fmt"

// Reason is one reason why a measurement is invalid. The zero value means that there is none.
type Reason struct {
	Code Code
	Text string
}

// Code is a kind of reason. Records store it, so its values never change.
type Code string

// New returns a reason with this code and a formatted text.
func (c Code) New(format string, args ...any) Reason { return Reason{c, fmt.Sprintf(format, args...)} }

// The machine or the load generator disturbed the measurement. A repetition may be valid.
const (
	MachineBusy    Code = "machine_busy"
	CPUStolen      Code = "cpu_stolen"
	MachinePaused  Code = "machine_paused"
	GeneratorLate  Code = "generator_late"
	GeneratorCPU   Code = "generator_cpu"
	TooFewInFlight Code = "too_few_in_flight"
	LittlesLaw     Code = "littles_law"

	GeneratorThrottled Code = "generator_throttled"
)

// The system under test failed the load.
const (
	Backlog             Code = "backlog"
	RateNotSustained    Code = "rate_not_sustained"
	NothingAcknowledged Code = "nothing_acknowledged"
	OperationsFailed    Code = "operations_failed"
	NotExecuted         Code = "not_executed"
	ClientContract      Code = "client_contract"
	NotCaughtUp         Code = "not_caught_up"
	LogsNotCompared     Code = "logs_not_compared"
	NotReadBack         Code = "not_read_back"
	NodeExited          Code = "node_exited"
)

// The setup allowed no measurement. A code that this build does not know counts as one of these.
const (
	TooFewSamples      Code = "too_few_samples"
	LatencyOutOfRange  Code = "latency_out_of_range"
	FsyncNotDurable    Code = "fsync_not_durable"
	FaultsIncomplete   Code = "faults_incomplete"
	HostLost           Code = "host_lost"
	AuditIncomplete    Code = "audit_incomplete"
	StalledBeforeFault Code = "stalled_before_fault"
	Inconsistent       Code = "inconsistent"
	NearQuota          Code = "near_quota"
	Other              Code = "other"
)

// Figures is a set of a measurement's figures.
type Figures uint8

// These are the figures that a disturbance can affect.
const (
	Latencies Figures = 1 << iota
	Throughput
	CPUTime
)

// Disturbs returns the figures that a disturbance of this kind affects. It returns 0 unless the machine or the load
// generator is the cause.
func (c Code) Disturbs() Figures {
	switch c {
	case MachineBusy, CPUStolen:
		return Latencies | Throughput | CPUTime
	case MachinePaused, GeneratorCPU, GeneratorThrottled, TooFewInFlight, LittlesLaw:
		return Latencies | Throughput
	case GeneratorLate:
		return Latencies
	}
	return 0
}

// ByMachine reports whether the machine or the load generator disturbed the measurement.
func (c Code) ByMachine() bool { return c.Disturbs() != 0 }

// BySystem reports whether the system under test failed the load.
func (c Code) BySystem() bool {
	switch c {
	case Backlog, RateNotSustained, NothingAcknowledged, OperationsFailed, NotExecuted, ClientContract, NotCaughtUp,
		LogsNotCompared, NotReadBack, NodeExited:
		return true
	}
	return false
}
