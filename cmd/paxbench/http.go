package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/pprof"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/prom"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// monitor serves a node's metrics and its health over HTTP. It is there before the node is, because a long log takes time to read.
type monitor struct {
	addr     string
	close    func()
	registry *prometheus.Registry
	node     atomic.Pointer[engine.Node] // nil: it is being started
}

// monitorLimit is how long one answer may take.
const monitorLimit = 10 * time.Second

// serveHTTP begins to serve at an address.
func serveHTTP(addr string) (m *monitor, err error) {
	m = &monitor{registry: prometheus.NewRegistry()}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { say(w, m.healthy()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { say(w, m.ready()) })
	server := &http.Server{Handler: mux, ReadTimeout: monitorLimit, WriteTimeout: monitorLimit, MaxHeaderBytes: 16 << 10}
	m.close, m.addr, err = listenAndServe("--http", addr, server)
	return m, err
}

// say answers a probe.
func say(w http.ResponseWriter, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	io.WriteString(w, "ok\n")
}

// watch has the node's metrics and its health served from now on.
func (m *monitor) watch(c *serveConfig, node *engine.Node) {
	labels := prometheus.Labels{"cluster": strconv.FormatUint(c.clusterID, 10), "node": strconv.FormatUint(uint64(c.node), 10)}
	prometheus.WrapRegistererWith(labels, m.registry).MustRegister(prom.New(node))
	m.node.Store(node)
}

// healthy reports whether the process should be left alone. A node that waits, for a disk, the other nodes or its vote, is healthy: starting it again
// would not help.
func (m *monitor) healthy() error {
	if n := m.node.Load(); n != nil {
		return n.Err()
	}
	return nil
}

func (m *monitor) ready() error {
	if n := m.node.Load(); n != nil {
		return n.Ready()
	}
	return errors.New("the node starts: it reads its log")
}

// servePprof serves the profiles on a mux of its own: importing the package also puts them on the default one, which
// nothing serves.
func servePprof(addr string) (stop func(), at string, err error) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return listenAndServe("--pprof", addr, &http.Server{Handler: mux})
}

// listenAndServe serves at the address that a flag names. stop gives answers under way a second to finish.
func listenAndServe(flag, addr string, server *http.Server) (stop func(), at string, err error) {
	l, err := net.Listen("tcp", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, "", fmt.Errorf("%s: %w\n  %s; or choose another port", flag, err, portTaken(addr))
	}
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", flag, err)
	}
	ctx, end := context.WithCancel(context.Background())
	server.BaseContext = func(net.Listener) context.Context { return ctx }
	go server.Serve(l)
	return func() {
		end() // a profile under way is sent as far as it is
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if server.Shutdown(ctx) != nil {
			server.Close()
		}
	}, l.Addr().String(), nil
}
