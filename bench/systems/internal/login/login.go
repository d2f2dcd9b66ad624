// Package login holds the options for a running cluster that the adapters share, and explains why TLS or a login fails.
package login

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/units"
)

// Options returns the shared options, followed by more.
func Options(more ...system.Option) []system.Option {
	return append([]system.Option{
		{Name: "tls", Default: "auto", Running: true, Check: system.OneOf("auto", "on"),
			Help: "on uses TLS even if no other tls option is given"},
		{Name: "tls-ca", Running: true, File: true, Help: "file with the CAs to trust, in place of this machine's"},
		{Name: "tls-cert", Running: true, File: true, Help: "file with the client certificate"},
		{Name: "tls-key", Running: true, File: true, Help: "file with the client certificate's key"},
		{Name: "tls-server-name", Running: true, Help: "name in the servers' certificates, if it is not their address"},
		{Name: "user", Running: true, Help: "user to log in as"},
		{Name: "password", Running: true, Help: "the user's password; on the command line, give password-file=FILE"},
	}, more...)
}

// Prefix is the option for a login that may write only in one part of the key space.
var Prefix = system.Option{Name: "prefix", Running: true, Help: "path under which the load keeps its keys, such as /test",
	Check: func(value string) error {
		if !strings.HasPrefix(value, "/") {
			return errors.New("want a path that starts with /")
		}
		return nil
	}}

// Root returns the path of the run's namespace.
func Root(c system.Cluster) string {
	return strings.TrimSuffix(c.Options[Prefix.Name], "/") + "/" + c.Namespace
}

// CheckSize is a system.Option.Check for a number of bytes.
func CheckSize(value string) error {
	if n, err := units.ParseBytes(value); err != nil || n <= 0 {
		return errors.New("want a size such as 64MiB or 2GiB")
	}
	return nil
}

// Config checks the shared options, and returns their TLS configuration. It is nil if they ask for no TLS.
func Config(c system.Cluster) (*tls.Config, error) {
	if (c.Options["user"] == "") != (c.Options["password"] == "") {
		return nil, system.Refusef("a login needs both --system-option user=NAME and password-file=FILE")
	}
	ca, cert, key := c.Options["tls-ca"], c.Options["tls-cert"], c.Options["tls-key"]
	config := &tls.Config{ServerName: c.Options["tls-server-name"]}
	if c.Options["tls"] != "on" && ca+cert+key+config.ServerName == "" {
		return nil, nil
	}
	if ca != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return nil, system.Refusef("--system-option tls-ca: the file holds no certificate in PEM format")
		}
	}
	if cert+key != "" {
		pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
		if err != nil {
			return nil, system.Refusef("--system-option tls-cert and tls-key must name a certificate and its key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// Denied explains a server's refusal of a login, or of a client without one.
func Denied(c system.Cluster, err error, otherWays string) error {
	if c.Options["user"]+c.Options["token"]+c.Options["creds"] == "" {
		return system.Refusef("the server needs a login (%w); give --system-option user=NAME and password-file=FILE%s",
			err, otherWays)
	}
	return system.Refusef("the server rejects the login (%w); check the credentials in --system-option", err)
}

// ErrNoTLS reports that TLS was asked for, and that the server does not offer it.
var ErrNoTLS = system.Refusef("the server does not speak TLS on this port; leave out the tls options of " +
	"--system-option, or use its TLS port")

// Explain adds the remedy to an error of a TLS handshake. It returns other errors unchanged.
func Explain(err error) error {
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return system.Refusef("the server uses TLS, and its certificate is for another name (%w); give --system-option "+
			"tls-server-name=NAME, and tls-ca=FILE for a private CA", err)
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return system.Refusef("the server uses TLS, and its certificate is not trusted (%w); give its CA with "+
			"--system-option tls-ca=FILE", err)
	}
	if alerted(err) {
		return system.Refusef("the server ended the TLS handshake (%w); give a client certificate that it trusts with "+
			"--system-option tls-cert=FILE and tls-key=FILE", err)
	}
	return err
}

// alerted reports whether err is a TLS alert from the server. Package tls does not export their type.
func alerted(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// TryLimit bounds the first attempt to connect to a node, which must leave time for Diagnose.
const TryLimit = 3 * time.Second

// Diagnose finds out whether TLS is why a connection to addr failed with the given error. Client libraries retry such
// failures, and report only a timeout. It returns failure if TLS is not the cause.
func Diagnose(ctx context.Context, c system.Cluster, addr string, failure error) error {
	config, _ := Config(c)
	if errors.Is(failure, system.ErrRefused) {
		return failure
	}
	dialer := tls.Dialer{Config: config}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err == nil {
		defer conn.Close()
		// In TLS 1.3, a server rejects the client's certificate only after the client has finished its handshake.
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err = conn.Read(make([]byte, 1)); !alerted(err) {
			err = nil
		}
	}
	_, garbled := errors.AsType[tls.RecordHeaderError](err)
	plain := garbled || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
	switch explained := Explain(err); {
	case config == nil && (err == nil || errors.Is(explained, system.ErrRefused)):
		return system.Refusef("the server expects TLS; give --system-option tls=on, or tls-ca=FILE for a private CA")
	case config != nil && plain:
		return ErrNoTLS
	case err == nil || plain:
		return failure
	default:
		return explained
	}
}
