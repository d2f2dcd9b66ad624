//go:build planted

package main

import (
	"testing"

	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/plant"
)

// TestPlantedMistakes checks that these tests fail if their bug is planted.
func TestPlantedMistakes(t *testing.T) {
	fake.CheckPlanted(t, map[plant.Bug]string{
		plant.RecordsOfWireVersion: "TestReleasedNextWireVersion",
	})
}
