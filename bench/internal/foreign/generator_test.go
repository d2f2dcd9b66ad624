package foreign

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// TestPatienceLimitsTheClient checks that another system's client gives up after Patience, as this engine's does.
func TestPatienceLimitsTheClient(t *testing.T) {
	l := load.Config{Rate: 200, Patience: 700 * time.Millisecond}
	if got := (&generatorSpec{Faults: true}).timeout(l); got != l.Patience {
		t.Errorf("the timeout is %s, want %s", got, l.Patience)
	}
}
