package main

import (
	"net"
	"net/http"
	"testing"
)

type closeCounter struct {
	net.Conn
	closed int
}

func (c *closeCounter) Close() error { c.closed++; return nil }

// The API must refuse connections beyond its limit, and accept them again once others have closed.
func TestLimitConns(t *testing.T) {
	hook, c := limitConns(1), &closeCounter{}
	for _, state := range []http.ConnState{http.StateNew, http.StateNew, http.StateClosed, http.StateClosed, http.StateNew} {
		hook(c, state)
	}
	if c.closed != 1 {
		t.Errorf("%d connections refused, want 1", c.closed)
	}
}
