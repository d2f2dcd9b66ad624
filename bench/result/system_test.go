package result

import (
	"errors"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/env"
)

// TestOtherSystemOnHosts checks that a report names the system, its promises and a lost host, and that it claims
// nothing that only our engine or only a local run can measure.
func TestOtherSystemOnHosts(t *testing.T) {
	r := closed()
	r.Config.System, r.Config.Extra = "nats", map[string]string{"hosts": "a,b"}
	r.System = &System{Name: "nats", Version: "2.0", Linearizable: true, Settings: []string{"sync interval: 2m"}}
	r.Hosts = []env.Host{{Name: "a", Nodes: []int{1, 3}, RunCores: 0.5}, {Name: "b", Load: true, Failed: "ssh exited"}}
	r.Stages, r.Cost, r.Nodes = Stages{}, Cost{CPU: 5000}, []Node{{Node: 1, CPU: 1e9}}
	var b strings.Builder
	if err := errors.Join(r.Page().Text(&b), r.GoBench(&b)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"nats 2.0, 3 processes on a,b", "does NOT promise that acknowledged", "sync interval: 2m",
		"node 1, node 3", "0.5 cores", "HOST LOST", "LOST: b: ssh exited", "system=nats", "cpu-ns/op"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q is missing", want)
		}
	}
	for _, not := range []string{"Paxos", "slots", "fsyncs", "heap", "duplicated", "STAGES", "BASELINES", "logs on"} {
		if strings.Contains(b.String(), not) {
			t.Errorf("%q was not measured", not)
		}
	}
	if t.Failed() {
		t.Log(&b)
	}
}
