package certs

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/atomic"
)

// A connection must stay open while the other side's certificate is valid, and end when it expires or a callback revokes it.
func TestRecheck(t *testing.T) {
	for _, how := range []string{"expired", "revoked"} {
		synctest.Test(t, func(t *testing.T) {
			a := newAuthority(t)
			valid := map[string]time.Duration{"expired": time.Minute, "revoked": time.Hour}[how]
			other := must(issue(t, a, "other", Identity{Node: 2}, valid).Load())
			own := must(issue(t, a, "own", Identity{Node: 1}, time.Hour).Load())
			var revoked atomic.Bool
			own.VerifyConnection = func(s tls.ConnectionState) error {
				if revoked.Load() && len(s.VerifiedChains) > 0 {
					return errors.New("revoked")
				}
				return nil
			}
			accepted, _ := openPair(t, own, other)
			_, dialed := openPair(t, other, own)
			go Recheck(t.Context(), own, slog.New(slog.DiscardHandler), func() (_, _ []*tls.Conn) {
				return []*tls.Conn{accepted}, []*tls.Conn{dialed}
			})
			for _, wantOpen := range []bool{true, false} {
				synctest.Sleep(50 * time.Second)
				for i, conn := range []*tls.Conn{accepted, dialed} {
					if open := conn.SetDeadline(time.Time{}) == nil; open != wantOpen {
						t.Errorf("%s: connection %d is open: %t", how, i, open)
					}
				}
				revoked.Store(how == "revoked")
			}
		})
	}
}

func openPair(t *testing.T, server, client *tls.Config) (accepted, dialed *tls.Conn) {
	near, far := net.Pipe()
	done := make(chan error)
	go func() {
		var err error
		accepted, _, err = Server(t.Context(), far, server)
		done <- err
	}()
	dialed, _, err := Client(t.Context(), near, client)
	if err := errors.Join(err, <-done); err != nil {
		t.Fatal(err)
	}
	return accepted, dialed
}
