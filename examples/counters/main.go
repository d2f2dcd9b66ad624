// Command counters is a replicated service of expiring counters. Every process serves reads and writes:
//
//	for id in 1 2 3; do go run ./examples/counters -id $id & done
//	go run ./cmd/paxbench init --cluster-id 2026 --targets 127.0.0.1:7001  # only once, to create the cluster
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
	Cluster: 2026, Members: map[wire.NodeID]string{}, NewStateMachine: app.NewStateMachine,
	StateMachineVersion: 1, StateMachineVersionMin: 1, // refuses the data of version 0, which had other commands
}

func main() {
	id, host := flag.Int("id", 1, "node ID: 1, 2 or 3"), flag.String("host", "127.0.0.1", "address of all nodes")
	flag.BoolVar(&config.Insecure, "insecure", false, "allow a -host other than loopback; a real service sets config.TLS")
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
	http.HandleFunc("GET /{key}", func(w http.ResponseWriter, r *http.Request) {
		respond(w, r, func(ctx context.Context) (int64, error) { return count.Read(ctx, g, r.PathValue("key")) })
	})
	http.HandleFunc("POST /{key}", func(w http.ResponseWriter, r *http.Request) {
		inc := increment{r.PathValue("key"), r.FormValue("ttl")}
		respond(w, r, func(ctx context.Context) (int64, error) { return add.Do(ctx, g, inc) })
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
			_, _ = expire.Do(ctx, g, struct{}{}) // the next tick makes up for a failure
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

func respond(w http.ResponseWriter, r *http.Request, call func(context.Context) (int64, error)) {
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	switch result, err := call(ctx); {
	case errors.Is(err, engine.ErrUnknown):
		http.Error(w, "the counter may have been incremented", http.StatusGatewayTimeout)
	case errors.Is(err, errInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		fmt.Fprintln(w, result)
	}
}
