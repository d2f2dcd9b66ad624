package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/pprof"
	"strconv"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/prom"
	"github.com/paxbench/paxbench/wire"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/atomic"
)

// This file runs the HTTP servers of `paxbench serve`: metrics and health checks, profiles, and the key-value
// API.

// A Monitor serves a node's metrics and health checks over HTTP. It starts before the node does, so that health checks
// are answered while the node replays a long log.
type Monitor struct {
	Addr     string
	Close    func()
	registry *prometheus.Registry
	labelled prometheus.Registerer       // adds the IDs of the cluster and the node
	node     atomic.Pointer[engine.Node] // nil while the node is starting
}

// monitorTimeout limits the time to read an HTTP request, and to write each part of its response.
const monitorTimeout = 10 * time.Second

// patientWriter renews the write deadline with every write, so that a long response gets through a slow link.
type patientWriter struct{ http.ResponseWriter }

func (w patientWriter) Write(p []byte) (int, error) {
	// If setting the deadline fails, so does Write.
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(monitorTimeout))
	return w.ResponseWriter.Write(p)
}

// StartMonitor starts a monitor that listens on addr.
func StartMonitor(addr string, cluster wire.ClusterID, node wire.NodeID) (m *Monitor, err error) {
	m = &Monitor{registry: prometheus.NewRegistry()}
	m.labelled = prometheus.WrapRegistererWith(prometheus.Labels{"cluster": strconv.FormatUint(uint64(cluster), 10),
		"node": strconv.FormatUint(uint64(node), 10)}, m.registry)
	m.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	metrics := promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) { metrics.ServeHTTP(patientWriter{w}, r) })
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeHealth(w, m.healthy()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { writeHealth(w, m.ready()) })
	server := &http.Server{Handler: mux, ReadTimeout: monitorTimeout, WriteTimeout: monitorTimeout,
		MaxHeaderBytes: 16 << 10}
	m.Close, m.Addr, err = listenAndServe("--http", addr, server)
	return m, err
}

// writeHealth answers a health check with 200 if err is nil, and with 503 otherwise.
func writeHealth(w http.ResponseWriter, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	io.WriteString(w, "ok\n")
}

// Attach starts serving the metrics and health of node.
func (m *Monitor) Attach(node *engine.Node) {
	m.labelled.MustRegister(prom.New(node))
	m.node.Store(node)
}

// healthy returns an error if the process should be restarted. A node that is waiting for its disk, for other nodes or
// for recovery counts as healthy, because a restart would not help.
func (m *Monitor) healthy() error {
	if n := m.node.Load(); n != nil {
		return n.Err()
	}
	return nil
}

func (m *Monitor) ready() error {
	if n := m.node.Load(); n != nil {
		return n.Ready()
	}
	return errors.New("the node is starting: it is reading its log")
}

// ServePprof serves runtime profiles on addr. It uses its own mux; net/http/pprof also registers on the default mux,
// but this program never serves that one.
func ServePprof(addr string) (stop func(), at string, err error) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return listenAndServe("--pprof", addr, &http.Server{Handler: mux})
}

// listenHTTP listens on addr, which is the value of the named flag.
func listenHTTP(flag, addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%s: %w\n  %s; or choose another port", flag, err, PortTaken(addr))
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return l, nil
}

// listenAndServe starts a server for operators. It may use more of the open files than the key-value API, so that it
// still answers when that is crowded. The returned stop function gives requests in progress one second to finish.
func listenAndServe(flag, addr string, server *http.Server) (stop func(), at string, err error) {
	l, err := listenHTTP(flag, addr)
	if err != nil {
		return nil, "", err
	}
	ctx, end := context.WithCancel(context.Background())
	server.BaseContext = func(net.Listener) context.Context { return ctx }
	running := startHTTP(l, server, httpLimits{Conns: 32, Files: 1})
	return func() {
		end() // ends a running profile early, so that its response is still sent
		running.Stop(time.Second)
	}, l.Addr().String(), nil
}
