package report

import (
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
)

// This file publishes each system's latency against its throughput.

// curveCommand runs the experiment of curveTable. A test compares it with experiments.txt.
const curveCommand = "paxbench sweep --link-rtt 2ms --sync-time 1ms --keys 1000 --fill always --api call --inflight 1 " +
	"--duration 3s \\\n  --store disk --warmup 15s --rounds 5 -o curve \\\n" +
	"  --vary system=paxbench,etcd,nats,zookeeper --vary clients=4,16,64,256,1024"

// curveTable has labels of the form "etcd, 16 callers".
var curveTable = publishedTable{name: "curve", title: "How does latency grow with throughput?",
	first: "System and load",
	text: "Three nodes run in the cloud condition: a round trip of 2 ms, and 1 ms added to each sync. Each caller has its " +
		"own client, and makes one write of 16 bytes at a time. A line turns upward where more callers only wait longer. " +
		"That limit depends on the cores, which the nodes share with the load and the emulated links. See " +
		"[what is unfair](docs/benchmark/comparing-systems.md#what-is-unfair).\n\n" +
		"```sh\n" + curveCommand + "\n```",
	columns: loadColumns, plots: systemCurves}

// systemCurves draws the rows of curveTable as a sweep's page would, with a line for each system.
func systemCurves(rows []experiment.Summary) (drawn []picture) {
	rows = slices.Clone(rows)
	for i := range rows {
		system, callers, _ := strings.Cut(labelOf(&rows[i]), ", ")
		rows[i].Settings = []experiment.Setting{{Name: "system", Value: system}, {Name: "clients", Value: callers}}
	}
	for _, latency := range curveColumns {
		if c := loadCurves(rows, "clients", latency); c != nil {
			drawn = append(drawn, picture{file: "curve-" + latency.head + ".svg", title: c.title, svg: c.file()})
		}
	}
	return drawn
}

// curveHeadline returns the README's picture with its caption, or "" if it is not recorded.
func (p *Published) curveHeadline() string {
	_, rows := p.rowsOf(curveTable.name)
	drawn := systemCurves(rows)
	if len(drawn) == 0 {
		return ""
	}
	return image(drawn[0].title, "results", drawn[0].file) + "\nThe picture shows [4 to 1,024 callers in the cloud " +
		"condition](BENCHMARKS.md#" + anchorOf(curveTable.title) + "). The table is from other runs.\n\n"
}
