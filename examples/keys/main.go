// Command keys is a replicated key-value service that you can use as a template. Three processes hold the same keys,
// and each serves HTTP:
//
//	go run ./examples/keys -id 1 & go run ./examples/keys -id 2 & go run ./examples/keys -id 3 &
//	curl -L -X PUT -d green localhost:8001/keys/colour
//	curl -L localhost:8002/keys/colour
//
// Followers redirect to the leader, which is why curl needs -L. If any one process dies, the others keep serving. Run
// the same command again to bring it back.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os/signal"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

func main() {
	id := flag.Int("id", 1, "node ID of this process, starting at 1")
	dir := flag.String("dir", "", "data directory, not shared with other processes (default keys-ID)")
	peers := flag.String("peers", "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003", "peer addresses of all nodes, in node ID order")
	web := flag.String("http", "127.0.0.1:8001,127.0.0.1:8002,127.0.0.1:8003", "HTTP addresses of all nodes, in node ID order")
	insecure := flag.Bool("insecure", false, "allow -peers other than loopback; a real service sets engine.Config.TLS")
	flag.Parse()
	s := &service{id: wire.NodeID(*id), http: addresses(*web), insecure: *insecure}
	if *dir == "" {
		*dir = fmt.Sprintf("keys-%d", *id)
	}
	if s.http[s.id] == "" {
		log.Fatalf("-id %d: -http has %d addresses", *id, len(s.http))
	}
	if err := s.run(*dir, addresses(*peers)); err != nil {
		log.Fatal(err)
	}
}

// addresses parses a comma-separated list of addresses and assigns them node IDs starting at 1.
func addresses(list string) map[wire.NodeID]string {
	all := map[wire.NodeID]string{}
	for i, addr := range strings.Split(list, ",") {
		all[wire.NodeID(i+1)] = addr
	}
	return all
}

// service holds the state of one process.
type service struct {
	id   wire.NodeID
	http map[wire.NodeID]string // HTTP address of each node
	keys *engine.Group

	insecure bool // see engine.Config
}

// run serves until it receives a signal. It then shuts down gracefully: first the HTTP server, then the node.
func (s *service) run(dir string, peers map[wire.NodeID]string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	node, err := engine.Open(engine.Config{
		Node: s.id, Cluster: 2026, Members: peers, Dir: dir, Insecure: s.insecure,
		// For a trial only: if all nodes lose their directories, they create an empty cluster. A real service leaves this
		// out, and runs "paxbench init" once, as examples/counters does.
		Unattended:      true,
		NewStateMachine: newStore,
	})
	if err != nil {
		return err
	}
	s.keys = node.Group(1)

	mux := http.NewServeMux()
	mux.HandleFunc("PUT /keys/{key}", s.put)
	mux.HandleFunc("GET /keys/{key}", s.get)
	server := &http.Server{Addr: s.http[s.id], Handler: mux, ReadTimeout: 10 * time.Second}
	served := make(chan error, 1)
	go func() { served <- server.ListenAndServe() }()
	go func() { _ = node.Wait(); stop() }() // a node stops if its disk fails; Close returns the cause
	select {
	case err = <-served:
	case <-ctx.Done():
	}

	ending, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(err, server.Shutdown(ending), node.Close())
}

func (s *service) put(w http.ResponseWriter, r *http.Request) {
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 64<<10))
	if err != nil {
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
		return
	}
	if !utf8.ValidString(r.PathValue("key")) { // JSON encoding would replace invalid bytes and change the key
		http.Error(w, "the key must be valid UTF-8", http.StatusBadRequest)
		return
	}
	cmd, err := json.Marshal(write{r.PathValue("key"), value})
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	if _, err := s.keys.Propose(ctx, cmd); err != nil {
		s.fail(w, r, err)
	}
}

func (s *service) get(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	value, err := s.keys.Query(ctx, []byte(r.PathValue("key")))
	if err != nil {
		s.fail(w, r, err)
		return
	}
	w.Write(value)
}

// fail sends the HTTP response for a failed request. The leader can change at any time, so clients should follow
// redirects and retry when asked to.
func (s *service) fail(w http.ResponseWriter, r *http.Request, err error) {
	var other *engine.NotLeaderError
	switch {
	case errors.Is(err, errNoKey):
		http.Error(w, err.Error(), http.StatusNotFound)
	case errors.As(err, &other) && other.Leader != s.id && s.http[other.Leader] != "":
		http.Redirect(w, r, "http://"+s.http[other.Leader]+r.URL.RequestURI(), http.StatusTemporaryRedirect)
	case errors.Is(err, engine.ErrUnknown):
		http.Error(w, "the request may or may not have been executed: retry it", http.StatusGatewayTimeout)
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}
