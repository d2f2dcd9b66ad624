package client

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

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

// A node that lacks a part of the protocol would drop the connection at the first list of queries. Dial must say so instead
// of timing out.
func TestDialRefusesOldRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 3)
		c.oldRelease = true
		_, err := Dial(t.Context(), testConfig(c))
		if !errors.Is(err, ErrVersion) || !errors.Is(err, errOldNode) || errors.Is(err, ErrTimeout) {
			t.Error(err)
		}
	})
}
