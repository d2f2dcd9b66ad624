package apply

import (
	"bytes"
	"os"
	"testing"

	"github.com/paxbench/paxbench/internal/feature"
)

// Logs hold the mark, so a build that changed it would take it for a schema.
func TestPendingMarkFormat(t *testing.T) {
	got := Stamp{Levels: feature.Levels{Level: feature.Schemas, Version: 2}, marked: true}.Append(nil)
	want, err := os.ReadFile("testdata/pending-1")
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("the mark is %q, want %q: %v", got, want, err)
	}
}
