package certs_test

import (
	"crypto/tls"
	"errors"
	"log"

	"github.com/paxbench/paxbench/engine/transport/certs"
)

// This example revokes a client's certificate. Use the configuration as engine.Config.TLS.
func ExampleFiles_Load() {
	config, err := certs.Beside("certs/node-1").Load()
	if err != nil {
		log.Fatal(err)
	}
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if s.VerifiedChains[0][0].Subject.CommonName == "client-write" {
			return errors.New("revoked")
		}
		return nil
	}
}
