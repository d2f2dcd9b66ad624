package client

import (
	"errors"
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
)

// TestDenialsAreDistinguished checks that a version mismatch, a wrong cluster and a bad certificate map to different
// errors. TestDialSaysWhy checks that Dial returns these errors.
func TestDenialsAreDistinguished(t *testing.T) {
	for reason, want := range map[transport.Reject]error{
		transport.RejectVersion:   ErrVersion,
		transport.RejectCluster:   ErrWrongCluster,
		transport.RejectExpired:   ErrCertificate,
		transport.RejectAuthority: ErrCertificate,
		transport.RejectTotal:     nil, // a transient rejection
	} {
		if got := denial(fmt.Errorf("n1:7001: %w", &transport.DeniedError{Reason: reason})); !errors.Is(got, want) {
			t.Errorf("%v: %v, want %v", reason, got, want)
		}
	}
}
