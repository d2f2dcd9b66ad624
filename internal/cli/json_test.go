package cli

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A reader that holds numbers as doubles must get every ballot exactly, and so must one that uses wire.Ballot.
func TestLargeBallotsAreStrings(t *testing.T) {
	var out bytes.Buffer
	var read []wire.Ballot
	ballots := []wire.Ballot{1<<53 - 1, 1<<53 + 1}
	if err := WriteWithBallots(&out, ballots, false); err != nil || out.String() != "[9007199254740991,\"9007199254740993\"]\n" {
		t.Fatalf("wrote %s: %v", &out, err)
	}
	if err := json.Unmarshal(out.Bytes(), &read); err != nil || !slices.Equal(read, ballots) {
		t.Errorf("read %v: %v", read, err)
	}
}
