package status

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/admin"
)

// The advice for node 3, which lags behind node 1, must blame the disks that hold it up, and no others.
func TestLagRemedy(t *testing.T) {
	for want, full := range map[string][]int{
		"disk or network is too slow":           {2},
		"the node may lack the room":            {3},
		"both the node and its leader (node 1)": {1, 3},
		"paxbench transfer --to 2 ":             {1},
		"rebuild the store of node 3":           {1, 2},
	} {
		s := healthyAnswers(3, func(m []admin.Replica, n []*inspected, _ *inspection) {
			m[2].Status.Heard = 1000
			for _, id := range full {
				m[id-1].Status.DiskSize = 100
				n[id-1].report.Store = adminapi.Store{DiskBytes: 100, SnapshotRoom: 100}
			}
		})
		if !strings.Contains(s.Text(), want) {
			t.Errorf("want %q:\n%s", want, s.Text())
		}
	}
}
