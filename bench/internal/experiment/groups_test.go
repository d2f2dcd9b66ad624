package experiment

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
)

// TestGroupsOfWhichOneFailed checks that a failed row fails the experiment but does not hide the other rows.
func TestGroupsOfWhichOneFailed(t *testing.T) {
	r := &GroupsRecord{Rows: []GroupsRow{{Groups: 1, Ops: 5000, Safety: result.OK},
		{Groups: 4096, Error: "the disk is full"}}}
	if verdict, _ := r.Outcome(); verdict != Failed {
		t.Errorf("the verdict is %s", verdict)
	}
	var b strings.Builder
	if err := r.Page().Text(&b, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"5,000", "FAILED", "4096 groups failed: the disk is full"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
	r.Rows[0].Safety = result.Violated
	if verdict, _ := r.Outcome(); verdict != result.Violated {
		t.Errorf("the verdict is %s", verdict)
	}
	for _, row := range r.Rows {
		if len(row.Cells()) != len(GroupsHead) {
			t.Errorf("%d cells in %d columns", len(row.Cells()), len(GroupsHead))
		}
	}
}
