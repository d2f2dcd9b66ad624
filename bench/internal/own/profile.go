package own

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/userfile"
	"github.com/paxbench/paxbench/wire"
)

// profileMax bounds the length of a profile.
const profileMax = 30 * time.Second

// NodeProfile returns the name of a node's profile in dir.
func NodeProfile(dir string, node wire.NodeID) string {
	return filepath.Join(dir, fmt.Sprintf("node%d.pprof", node))
}

// profile captures CPU profiles of the nodes and of this process during the measurement window. A failure is logged but
// does not fail the run.
func (r *Subject) profile(ctx context.Context, wait *sync.WaitGroup) {
	c := r.config
	if c.ProfileDir == "" {
		return
	}
	if err := os.MkdirAll(c.ProfileDir, 0o755); err != nil {
		c.Unwritten(fmt.Errorf("no profiles: %w", err))
		return
	}
	length := min(profileMax, cmp.Or(c.Load.Duration, profileMax))
	length = max(length-500*time.Millisecond, time.Second).Truncate(time.Second)
	wait.Go(func() {
		c.keepProfile(filepath.Join(c.ProfileDir, "generator.pprof"), func() ([]byte, error) { return profileSelf(ctx, length) })
	})
	if r.cluster == nil {
		return
	}
	for _, m := range r.cluster.Members() {
		if addr := m.Pprof(); addr != "" {
			wait.Go(func() {
				c.keepProfile(NodeProfile(c.ProfileDir, m.Node()),
					func() ([]byte, error) { return profileNode(ctx, addr, length) })
			})
		}
	}
}

// keepProfile writes the profile that capture returns to file.
func (c *Config) keepProfile(file string, capture func() ([]byte, error)) {
	profile, err := capture()
	if err != nil { // for example, the node was killed
		c.Log("no profile %s: %v", file, err)
		return
	}
	if err := userfile.Write(file, profile); err != nil {
		c.Unwritten(fmt.Errorf("profile: %w", err))
	}
}

// profileSelf returns a CPU profile of this process over the given length of time, or until ctx is done.
func profileSelf(ctx context.Context, length time.Duration) ([]byte, error) {
	var profile bytes.Buffer
	if err := pprof.StartCPUProfile(&profile); err != nil {
		return nil, err
	}
	_ = await.Sleep(ctx, length)
	pprof.StopCPUProfile()
	return profile.Bytes(), nil
}

// profileLate is how long a node may take to send its profile after the load has ended.
const profileLate = 2 * time.Second

// profileNode fetches a CPU profile from a node. If ctx is done early, it returns the profile captured so far.
func profileNode(ctx context.Context, addr string, length time.Duration) ([]byte, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	// Half-closing the connection cancels the request on the server, which then sends the partial profile.
	defer context.AfterFunc(ctx, func() {
		_ = conn.SetDeadline(time.Now().Add(profileLate))
		_ = conn.(*net.TCPConn).CloseWrite()
	})()
	req, err := http.NewRequest(http.MethodGet, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", addr,
		int(length.Seconds())), nil)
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

// ServeProfiles answers profileNode for this process, at the returned address. Importing net/http/pprof instead would add
// its routes to the default mux of a user's program.
func ServeProfiles() (addr string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seconds, _ := strconv.Atoi(r.FormValue("seconds"))
		profile, err := profileSelf(r.Context(), min(time.Duration(seconds)*time.Second, profileMax))
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		_, _ = w.Write(profile) // profileNode reports a broken connection
	}))
	return l.Addr().String(), nil
}
