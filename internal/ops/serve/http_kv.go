package serve

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/ops/kvhttp"
)

// ServeKV serves the key-value store's HTTP API on addr. For hosts, see kvhttp.New. own is nil without TLS, and m is nil
// without a monitor. stop lets the requests in progress finish, so it must be called before the node is closed.
func ServeKV(addr string, hosts []string, node *engine.Node, own *tls.Config, m *Monitor,
	logger *slog.Logger) (stop func(), at string, err error) {
	api := kvhttp.New(node, hosts...)
	server := &http.Server{Handler: api, ReadHeaderTimeout: monitorTimeout, IdleTimeout: time.Minute,
		MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug)}
	if own != nil {
		server.TLSConfig = kvhttp.TLS(own)
	}
	l, err := listenHTTP("--kv-http", addr)
	if err != nil {
		return nil, "", err
	}
	memory := hidden.In(node).Total
	running := startHTTP(l, server, httpLimits{
		Conns:        budget.Scale(10_000, memory),
		Files:        0.75,
		BufferGrowth: memory / 8,
		Logger:       logger,
	})
	if m != nil {
		api.Register(m.labelled, running.Conns)
	}
	serving, stopped := context.WithCancel(context.Background())
	if own != nil {
		go certs.Recheck(serving, own, logger, running.TLSConns)
	}
	return func() {
		defer stopped()
		api.EndWatches()
		running.Stop(kvhttp.RequestTimeout)
	}, l.Addr().String(), nil
}
