package duty_test

import (
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// watched is a running watch over the certificate of node 1, which is valid for a minute.
type watched struct {
	*duty.CertWatch
	ca  *certs.Authority
	log fake.Lines
}

func watch(t *testing.T) *watched {
	dir := t.TempDir()
	ca, err := certs.OpenAuthority(dir, 24*time.Hour)
	must(t, err)
	must(t, ca.Issue("own", certs.Identity{Node: 1}, time.Minute))
	config, err := certs.Beside(filepath.Join(dir, "own")).Load()
	must(t, err)
	w := &watched{ca: ca}
	n := &duty.Node{ID: 1, Log: slog.New(slog.NewTextHandler(&w.log, nil)), Stopping: t.Context().Done()}
	w.CertWatch = duty.NewCertWatch(n, config)
	must(t, w.CheckFirst())
	go w.Run()
	synctest.Wait()
	return w
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// An expiry must be reported although no client connects, and only once. A renewal must clear it.
func TestExpiryAndRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watch(t)
		synctest.Sleep(70 * time.Second)
		if s, _, _ := w.Status(); s.Problem == "" || w.log.With("level=ERROR") != 1 {
			t.Errorf("after the expiry: %+v, and %d errors in the log", s, w.log.With("level=ERROR"))
		}
		must(t, w.ca.Issue("own", certs.Identity{Node: 1}, time.Hour))
		want := time.Now().Add(time.Hour).Unix()
		time.Sleep(5 * time.Second)
		if s, _, until := w.Status(); s.Problem != "" || until != want {
			t.Errorf("after the renewal: %+v, valid until %d, want %d", s, until, want)
		}
		if got := w.log.With("loaded the certificate"); got != 1 {
			t.Errorf("the renewal was logged %d times", got)
		}
	})
}

// A renewal with another node's certificate must leave the previous one in use, and be reported once.
func TestRefusedRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watch(t)
		_, _, want := w.Status()
		must(t, w.ca.Issue("own", certs.Identity{Node: 2}, time.Hour))
		time.Sleep(5 * time.Second)
		if s, _, until := w.Status(); s.Refused == "" || s.Problem != "" || until != want {
			t.Errorf("got %+v, valid until %d, want %d", s, until, want)
		}
		if err := w.Reload(); err == nil || w.log.With("level=WARN") != 1 {
			t.Errorf("Reload returns %v, and the log has %d warnings", err, w.log.With("level=WARN"))
		}
	})
}

// TestUnusableCertificate checks that a node does not start with a certificate that every peer and client would reject.
func TestUnusableCertificate(t *testing.T) {
	a := rig.NewAuthority(t)
	own := certs.Identity{Node: 1}
	c := engine.Config{Node: 1, Cluster: 77, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: t.TempDir(),
		Bootstrap: true, NewStateMachine: fake.NewTally}
	c.TLS = rig.WithRoots(rig.NewAuthority(t).Holds(own, time.Hour), a.Holds(own, time.Hour))
	if _, err := engine.Open(c); !errors.Is(err, certs.ErrAuthority) {
		t.Errorf("a certificate of another authority: %v", err)
	}
	c.TLS = a.Holds(own, -time.Minute)
	if _, err := engine.Open(c); !errors.Is(err, certs.ErrExpired) {
		t.Errorf("an expired certificate: %v", err)
	}
}
