package systems_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/bench/systems/internal/etcd"
	"github.com/paxbench/paxbench/bench/systems/internal/login"
	"github.com/paxbench/paxbench/bench/systems/internal/nats"
)

// These tests load clusters that the benchmark did not start.

func loadOn(s system.System, options map[string]string, targets ...string) bench.Config {
	c := bench.DefaultConfig()
	c.System, c.Cluster, c.Targets, c.Nodes = os.Args[0]+":"+s.Info().Name, bench.Remote, targets, len(targets)
	c.Load.Rate, c.Load.Keys, c.Load.Warmup, c.Load.Duration, c.SystemOptions = 100, 10, 0, 300*time.Millisecond, options
	return c
}

const password = "made-up-secret"

func wantRefusal(t *testing.T, c bench.Config, want string) {
	t.Helper()
	if _, err := bench.Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) ||
		strings.Contains(err.Error(), password) {
		t.Errorf("%s with %v: got %v, want %q", c.System, slices.Sorted(maps.Keys(c.SystemOptions)), err, want)
	}
}

// addConfig appends to a node's configuration file, which is its last argument.
func addConfig(command *system.Command, format string, args ...any) {
	command.Write[command.Args[len(command.Args)-1]] += fmt.Sprintf(format, args...)
}

// TestTwoClusters checks that the addresses of two clusters are refused before the load has a namespace, and that a
// target that is down is left out.
func TestTwoClusters(t *testing.T) {
	each(t, func(t *testing.T, s system.System, _ bench.Config) {
		a, b := startNode(t, s, nil).Nodes[0][0], startNode(t, s, nil).Nodes[0][0]
		c := loadOn(s, nil, a, b)
		c.Log = func(format string, args ...any) { t.Errorf(format, args...) }
		wantRefusal(t, c, "belong to different clusters")
		wantSafe(t, run(t, loadOn(s, nil, freeAddr(t), a)))
		wantRefusal(t, loadOn(s, map[string]string{"tls": "on"}, a), "does not speak TLS")
	})
}

// TestClones checks that two clusters with the same ID are refused too, and that neither keeps a key.
func TestClones(t *testing.T) {
	var targets []string
	peer := freeAddr(t)
	for range 2 {
		targets = append(targets, startNode(t, etcd.System{}, func(command *system.Command, _ system.Cluster) {
			command.Args = append(command.Args, "--initial-advertise-peer-urls=http://"+peer,
				"--initial-cluster=node1=http://"+peer)
		}).Nodes[0][0])
	}
	wantRefusal(t, loadOn(etcd.System{}, nil, targets...), targets[0]+" and "+targets[1]+" belong to different clusters")
	for _, addr := range targets {
		conn, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}})
		must(t, err)
		defer conn.Close()
		if r, err := conn.Get(t.Context(), "/", clientv3.WithPrefix()); err != nil || r.Count > 0 {
			t.Errorf("%s holds %v: %v", addr, r, err)
		}
	}
}

// TestQuota checks that a load stops before it fills the quota of a running etcd, which would block all its writers.
// The writes in flight alone would fill it, and so would the removal of many small keys.
func TestQuota(t *testing.T) {
	for size, quota := range map[int]int{16: 1 << 20, 21_000: 16 << 20, 1_000_000: 16 << 20} {
		other := startNode(t, etcd.System{}, func(command *system.Command, _ system.Cluster) {
			command.Args = append(command.Args, fmt.Sprint("--quota-backend-bytes=", quota))
		})
		c := loadOn(etcd.System{}, nil, other.Nodes[0][0])
		c.Load.Clients, c.Load.Inflight, c.Generators, c.Load.Values.Sizes = 2, 32, 2, load.FixedSize(size)
		c.Load.Duration, c.Load.Ops, c.Load.Rate = 0, uint64(3*quota/(size+100)), 0
		if size < 100 { // removing many keys takes almost as much space as writing them
			c.Load.Keys = 1_000_000
		}
		if r := run(t, c); !strings.Contains(fmt.Sprint(r.Errors), "defrag") || r.Safety.Acked == 0 {
			t.Errorf("errors %v, %+v", r.Errors, r.Safety)
		}
		client, err := etcd.System{}.Dial(t.Context(), other, 0)
		must(t, err)
		defer client.Close()
		must(t, client.Put(t.Context(), "k", make([]byte, quota/16)))
	}
}

// TestSpace checks that a load is refused if its keys would fill the storage of NATS, or the heap of ZooKeeper.
func TestSpace(t *testing.T) {
	for want, s := range map[string]system.System{"storage would be over 70%": systems[1], "data-limit": systems[2]} {
		c := loadOn(s, nil, startNode(t, s, func(command *system.Command, _ system.Cluster) {
			for path, text := range command.Write {
				command.Write[path] = strings.Replace(text, "jetstream {", "jetstream { max_file_store: 64MB,", 1)
			}
		}).Nodes[0][0])
		c.Load.Keys, c.Load.Values.Sizes = 1000, load.FixedSize(100<<10)
		wantRefusal(t, c, want)
	}
}

// TestOldNATS checks that a server without sync_interval is named as too old.
func TestOldNATS(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/nats-server", []byte("#!/bin/sh\necho nats-server: v2.9.10\n"), 0o700))
	t.Setenv("PATH", dir)
	c := system.Cluster{Nodes: [][]string{{"a", "b", "c"}}, Options: map[string]string{"fsync": "always"}}
	if _, err := (nats.System{}).Command(c, system.Node{}); !strings.Contains(fmt.Sprint(err), "v2.9.10, which is too old") {
		t.Errorf("got %v", err)
	}
}

// selfSigned returns a certificate for the name db.test, which serves as its own CA, and its key.
func selfSigned(t *testing.T) (cert, key string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{Subject: pkix.Name{Organization: []string{"test"}}, DNSNames: []string{"db.test"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	must(t, err)
	pkcs8, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}))
}

// startSecure starts a node that requires TLS, a client certificate and a login. The user may write only under /test.
// It returns the node's address, and the options that a load needs.
func startSecure(t *testing.T, s system.System) (string, map[string]string) {
	dir, name := t.TempDir(), s.Info().Name
	cert, key := selfSigned(t)
	for file, text := range map[string]string{"cert.pem": cert, "key.pem": key, "both.pem": key + cert, "pw": password + "\n"} {
		must(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
	}
	var plain string // ZooKeeper's port without TLS
	c := startNode(t, s, func(command *system.Command, c system.Cluster) {
		addr := c.Nodes[0][0]
		maps.Copy(c.Options, map[string]string{"tls-ca": cert, "tls-cert": cert, "tls-key": key,
			"tls-server-name": "db.test", "user": "ann", "password": password})
		switch name {
		case "etcd":
			command.Args = append(command.Args, "--listen-client-urls=https://"+addr, "--advertise-client-urls=https://"+addr,
				"--cert-file="+dir+"/cert.pem", "--key-file="+dir+"/key.pem", "--trusted-ca-file="+dir+"/cert.pem",
				"--bcrypt-cost=4")
		case "nats":
			addConfig(command, "tls { cert_file: '%s/cert.pem', key_file: '%[1]s/key.pem', ca_file: '%[1]s/cert.pem', "+
				"verify: true }\nauthorization { user: ann, password: %q }\n", dir, password)
		case "zookeeper":
			plain, c.Nodes[0][0] = addr, freeAddr(t)
			_, port, _ := net.SplitHostPort(c.Nodes[0][0])
			addConfig(command, "secureClientPortAddress=127.0.0.1\nsecureClientPort=%s\nssl.keyStore.location=%s/both.pem\n"+
				"ssl.trustStore.location=%[2]s/cert.pem\nssl.hostnameVerification=false\n"+
				"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n", port, dir)
			if os.Getenv("ZOOKEEPER_HOME") == "" {
				jars, _ := filepath.Glob("/usr/share/java/netty-*.jar")
				command.Args[slices.Index(command.Args, "-cp")+1] += ":" + strings.Join(jars, ":")
			}
		}
	})
	options := map[string]string{"tls-ca": dir + "/cert.pem", "tls-cert": dir + "/cert.pem", "tls-key": dir + "/key.pem",
		"tls-server-name": "db.test", "user": "ann", "password-file": dir + "/pw", "prefix": "/test"}
	ctx, ok := t.Context(), func(_ any, err error) { must(t, err) }
	switch name {
	case "etcd":
		secure, _ := login.Config(c)
		secure.InsecureSkipVerify = true
		conn, err := clientv3.New(clientv3.Config{Endpoints: c.Addrs(0), TLS: secure, Logger: zap.NewNop()})
		must(t, err)
		defer conn.Close()
		for _, user := range []string{"root", "ann"} {
			ok(conn.UserAdd(ctx, user, password))
			ok(conn.RoleAdd(ctx, user))
			ok(conn.UserGrantRole(ctx, user, user))
		}
		ok(conn.RoleGrantPermission(ctx, "ann", "/test/", "/test0", clientv3.PermissionType(clientv3.PermReadWrite)))
		ok(conn.AuthEnable(ctx))
	case "nats":
		delete(options, "prefix")
	case "zookeeper":
		conn, _, err := zk.Connect([]string{plain}, 30*time.Second, zk.WithLogInfo(false))
		must(t, err)
		defer conn.Close()
		ok(conn.Create("/test", nil, 0, zk.DigestACL(zk.PermAll, "ann", password)))
		ok(conn.SetACL("/", zk.WorldACL(zk.PermRead), -1))
	}
	return c.Nodes[0][0], options
}

// TestLogin checks that a load works with TLS and a login, from several processes, that each mistake is named, and that
// no secret reaches the record or the log.
func TestLogin(t *testing.T) {
	each(t, func(t *testing.T, s system.System, _ bench.Config) {
		addr, options := startSecure(t, s)
		with := func(changes string) bench.Config { // name=value sets an option, and name leaves it out
			c := loadOn(s, maps.Clone(options), addr)
			for change := range strings.FieldsSeq(changes) {
				if name, value, set := strings.Cut(change, "="); set {
					c.SystemOptions[name] = value
				} else {
					delete(c.SystemOptions, name)
				}
			}
			return c
		}
		for _, changes := range []string{"", "password-file password=" + password} {
			var log strings.Builder
			c := with(changes)
			c.Generators, c.Log = 2, func(format string, args ...any) { fmt.Fprintf(&log, format, args...) }
			r := run(t, c)
			wantSafe(t, r)
			record, err := json.Marshal(r)
			if text := string(record) + log.String(); err != nil || strings.Contains(text, password) ||
				strings.Contains(text, "PRIVATE KEY") || len(r.Errors) > 0 {
				t.Errorf("%v: %s", err, text)
			}
		}
		mistakes := map[string]string{
			"tls-ca tls-cert tls-key tls-server-name": "tls-ca=FILE",
			"tls-ca":                                 "is not trusted",
			"tls-server-name":                        "tls-server-name=NAME",
			"tls-cert tls-key":                       "tls-cert=FILE",
			"tls-key":                                "a certificate and its key",
			"user password-file":                     "needs a login",
			"password-file":                          "needs both",
			"password-file password=not-" + password: "rejects the login",
			"password-file=" + password:              "cannot read the file for password",
		}
		if options["prefix"] != "" {
			mistakes["prefix"] = "prefix=/PATH"
		}
		var wait sync.WaitGroup
		for changes, want := range mistakes {
			wait.Go(func() { wantRefusal(t, with(changes), want) })
		}
		wait.Wait()
	})
}
