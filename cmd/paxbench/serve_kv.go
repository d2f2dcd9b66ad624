package main

import (
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/kvhttp"
)

// serveKV serves the key-value store's HTTP API on the address of --kv-http.
func (c *serveConfig) serveKV(node *engine.Node, logger *slog.Logger) (stop func(), at string, err error) {
	server := &http.Server{Handler: kvhttp.New(kvclient.Local(node)), ReadHeaderTimeout: monitorTimeout,
		IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug)}
	server.ConnState = limitConns(kvConnsMax)
	own, err := loadTLS(c.tls)
	if err != nil {
		return nil, "", err
	}
	if own != nil {
		server.TLSConfig = kvhttp.TLS(own)
	}
	return listenAndServe("--kv-http", c.kvHTTP, server)
}

// kvConnsMax bounds the API's connections, so that clients cannot use up the file descriptors that the log needs.
const kvConnsMax = 1024

// limitConns returns an http.Server.ConnState hook that closes new connections while limit others are open.
func limitConns(limit int32) func(net.Conn, http.ConnState) {
	var open atomic.Int32
	return func(c net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			if open.Add(1) > limit {
				_ = c.Close() // the server notices, and reports StateClosed
			}
		case http.StateClosed, http.StateHijacked:
			open.Add(-1)
		}
	}
}
