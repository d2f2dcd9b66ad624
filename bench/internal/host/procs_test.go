package host

import (
	"slices"
	"testing"
)

// TestWithProcs checks that an existing GOMAXPROCS entry is replaced. If there were two, the runtime would use the
// first.
func TestWithProcs(t *testing.T) {
	environ := []string{"A=1", "GOMAXPROCS=4", "GOMAXPROCSX=5"}
	if got := WithProcs(environ, 2); !slices.Equal(got, []string{"A=1", "GOMAXPROCSX=5", "GOMAXPROCS=2"}) {
		t.Errorf("%q", got)
	}
	if got := WithProcs(environ, 0); !slices.Equal(got, environ) || environ[1] != "GOMAXPROCS=4" {
		t.Errorf("%q of %q", got, environ)
	}
}
