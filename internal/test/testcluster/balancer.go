package testcluster

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
)

// Balancer starts a TCP load balancer that passes each connection to a random one of the backends, and returns its
// address. It runs until the test ends.
func Balancer(t testing.TB, backends ...string) string {
	ln := Listen(t)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		ln.Close()
		running.Wait()
	})
	running.Go(func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			running.Go(func() {
				defer client.Close()
				defer context.AfterFunc(ctx, func() { client.Close() })()
				backend, err := net.Dial("tcp", backends[rand.N(len(backends))])
				if err != nil {
					return
				}
				running.Go(func() {
					defer backend.Close()
					io.Copy(backend, client)
				})
				io.Copy(client, backend)
			})
		}
	})
	return ln.Addr().String()
}

// SilentAddr returns an address at which connections get no answer until the test ends.
func SilentAddr(t testing.TB) string {
	ln := Listen(t)
	t.Cleanup(func() { ln.Close() })
	return ln.Addr().String()
}
