package kvclient_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

func Example() {
	ctx := context.Background()
	c, err := kvclient.Dial(ctx, client.Config{Cluster: 7, Addrs: []string{"127.0.0.1:7001"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if _, err := c.CompareAndSwap(ctx, "colour", nil, []byte("green")); errors.Is(err, kvclient.ErrMismatch) {
		fmt.Println("the key already has a value")
	}
	for e, err := range c.Scan(ctx, "col", "") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s = %s\n", e.Key, e.Value)
	}
}
