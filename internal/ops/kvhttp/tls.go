package kvhttp

import (
	"crypto/tls"

	"github.com/paxbench/paxbench/engine/transport/certs"
)

// TLS returns the server's configuration for node, a configuration from certs.Files.Load. It follows renewals of the
// files, and accepts only clients whose certificate the cluster's authority has signed.
func TLS(node *tls.Config) *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now, err := node.GetConfigForClient(hello)
		if err != nil {
			return nil, err
		}
		return &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: now.Certificates, SessionTicketsDisabled: true,
			ClientAuth: tls.RequireAnyClientCert,
			VerifyConnection: func(s tls.ConnectionState) error {
				_, err := certs.Verify(&s, now.RootCAs)
				return err
			},
		}, nil
	}}
}
