// Command counters is a replicated service of expiring counters on bbolt. Every process serves reads and writes:
//
//	for id in 1 2 3; do go run ./examples/counters -id $id & done
//	curl -X POST 'localhost:8001/tea?ttl=1m'
//	curl localhost:8002/tea
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

var config = engine.Config{
	Cluster: 2026, Unattended: true, Members: map[wire.NodeID]string{},
	NewStateMachine: func(wire.GroupID) engine.StateMachine { return &store{} },
}

func main() {
	id, host := flag.Int("id", 1, "node ID: 1, 2 or 3"), flag.String("host", "127.0.0.1", "address of all nodes")
	flag.Parse()
	config.Node, config.Dir = wire.NodeID(*id), fmt.Sprint("counters-", *id)
	for peer := wire.NodeID(1); peer <= 3; peer++ {
		config.Members[peer] = fmt.Sprintf("%s:%d", *host, 7000+peer)
	}
	node, err := engine.Open(config)
	if err != nil {
		log.Fatal(err)
	}
	g := node.Group(1)
	http.HandleFunc("GET /{key}", func(w http.ResponseWriter, r *http.Request) { respond(w, r, g.Read, r.PathValue("key")) })
	http.HandleFunc("POST /{key}", func(w http.ResponseWriter, r *http.Request) {
		respond(w, r, g.Do, "add "+r.FormValue("ttl")+" "+r.PathValue("key"))
	})
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	server := &http.Server{Addr: fmt.Sprintf("%s:%d", *host, 8000+*id), ReadTimeout: 10 * time.Second}
	go func() {
		if err := server.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	_ = g.WhileLeading(ctx, func(ctx context.Context, epoch wire.Ballot) error { // until a signal, or the node fails
		log.Print("expiring counters in epoch ", epoch)
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			_, _ = g.Do(ctx, []byte("expire")) // the next tick makes up for a failure
		}
		return nil
	})
	// Finish the requests first, because they need the node.
	ending, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := errors.Join(server.Shutdown(ending), node.Close()); err != nil {
		log.Fatal(err)
	}
}

func respond(w http.ResponseWriter, r *http.Request, call func(context.Context, []byte) ([]byte, error), req string) {
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	switch result, err := call(ctx, []byte(req)); {
	case errors.Is(err, engine.ErrUnknown):
		http.Error(w, "the counter may have been incremented", http.StatusGatewayTimeout)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case len(result) == 0:
		http.Error(w, "need a key of up to 1000 bytes, and a ttl such as 1m", http.StatusBadRequest)
	default:
		fmt.Fprintf(w, "%s\n", result)
	}
}
