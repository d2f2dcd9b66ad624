package compat

import (
	"testing"

	"github.com/paxbench/paxbench/internal/test/testbin"
)

func TestMain(m *testing.M) {
	testbin.UseDisk()
	m.Run()
}
