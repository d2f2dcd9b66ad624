package enginetest

import (
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

func TestMain(m *testing.M) {
	testutil.UseDisk()
	m.Run()
}
