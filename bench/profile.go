package bench

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"

	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/wire"
)

// profileMax bounds the length of a profile.
const profileMax = 30 * time.Second

// Profiles returns the names of the files that a run writes into ProfileDir, if that is set.
func (c *Config) Profiles() (files []string) {
	if c.ProfileDir == "" {
		return nil
	}
	files = append(files, filepath.Join(c.ProfileDir, "generator.pprof"))
	for node := 1; node <= c.Nodes && c.Cluster == Process; node++ {
		files = append(files, c.nodeProfile(wire.NodeID(node)))
	}
	return files
}

func (c *Config) nodeProfile(node wire.NodeID) string {
	return filepath.Join(c.ProfileDir, fmt.Sprintf("node%d.pprof", node))
}

// profile takes processor profiles of the nodes and of this process while the load is measured. What fails is told and
// otherwise left out: a profile is not worth a run.
func (b *beside) profile() {
	c := b.run.config
	if c.ProfileDir == "" {
		return
	}
	if err := os.MkdirAll(c.ProfileDir, 0o755); err != nil {
		c.unwritten(fmt.Errorf("no profiles: %w", err))
		return
	}
	length := min(profileMax, c.Load.Duration)
	if c.Load.Duration == 0 {
		length = profileMax
	}
	length = max(length-500*time.Millisecond, time.Second).Truncate(time.Second)
	b.wait.Go(func() { c.keepProfile(filepath.Join(c.ProfileDir, "generator.pprof"), b.profileSelf(length)) })
	if b.run.cluster == nil {
		return
	}
	for _, m := range b.run.cluster.Members() {
		if addr := m.Pprof(); addr != "" {
			b.wait.Go(func() {
				c.keepProfile(c.nodeProfile(m.Node()), func() ([]byte, error) { return profileNode(b.ctx, addr, length) })
			})
		}
	}
}

// keepProfile writes what capture gives to a file.
func (c *Config) keepProfile(file string, capture func() ([]byte, error)) {
	profile, err := capture()
	if err != nil { // a node that was killed has none
		c.log("no profile %s: %v", file, err)
		return
	}
	if err := output.Write(file, profile); err != nil {
		c.unwritten(fmt.Errorf("profile: %w", err))
	}
}

// profileSelf takes a profile of this process, until the load ends.
func (b *beside) profileSelf(length time.Duration) func() ([]byte, error) {
	return func() ([]byte, error) {
		var profile bytes.Buffer
		if err := pprof.StartCPUProfile(&profile); err != nil {
			return nil, err
		}
		_ = pause(b.ctx, length)
		pprof.StopCPUProfile()
		return profile.Bytes(), nil
	}
}

// profileLate is how long a node may capture to send its profile when the load has ended.
const profileLate = 2 * time.Second

// profileNode takes a profile of a node, until ctx ends.
func profileNode(ctx context.Context, addr string, length time.Duration) ([]byte, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	// To a server whose client has closed its half the request is over: it sends the profile as far as it is.
	defer context.AfterFunc(ctx, func() {
		_ = conn.SetDeadline(time.Now().Add(profileLate))
		_ = conn.(*net.TCPConn).CloseWrite()
	})()
	req, err := http.NewRequest(http.MethodGet, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", addr, int(length.Seconds())), nil)
	if err != nil {
		return nil, err
	}
	if err := req.Write(conn); err != nil {
		return nil, err
	}
	answer, err := http.ReadResponse(bufio.NewReader(conn), req)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", addr, answer.Status)
	}
	return io.ReadAll(answer.Body)
}
