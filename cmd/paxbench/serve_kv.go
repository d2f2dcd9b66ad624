package main

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/kvhttp"
)

// serveKV serves the key-value store's HTTP API on the address of --kv-http.
func (c *serveConfig) serveKV(node *engine.Node, logger *slog.Logger) (stop func(), at string, err error) {
	server := &http.Server{Handler: kvhttp.New(kvclient.Local(node)), ReadHeaderTimeout: monitorTimeout,
		IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug)}
	own, err := loadTLS(c.tls)
	if err != nil {
		return nil, "", err
	}
	if own != nil {
		server.TLSConfig = kvhttp.TLS(own)
	}
	return listenAndServe("--kv-http", c.kvHTTP, server)
}
