package transport

import (
	"crypto/tls"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestSlowLinkWithTLS checks that a large frame gets through a slow TLS connection, even though it takes longer than
// the write timeout. A TLS write cannot be resumed after a timeout, so the frame must be written in pieces.
func TestSlowLinkWithTLS(t *testing.T) {
	testutil.Slow(t)
	dir := t.TempDir()
	a, err := certs.OpenAuthority(dir, time.Hour)
	if err == nil {
		err = a.Issue("node-1", certs.Identity{Node: 1}, time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	config, err := certs.Beside(filepath.Join(dir, "node-1")).Load()
	if err != nil {
		t.Fatal(err)
	}
	near, far := net.Pipe()
	defer near.Close()
	const size = 2 << 20
	read := make(chan int64, 1)
	go func() {
		conn, _, err := certs.Server(t.Context(), far, config)
		if err != nil {
			t.Error(err)
			read <- 0
			return
		}
		n, _ := io.Copy(io.Discard, slowly{conn})
		read <- n
	}()
	conn, _, err := certs.Client(t.Context(), near, config)
	if err != nil {
		t.Fatal(err)
	}
	f := newFrame(1, size, 1)
	defer f.Release()
	o := output{raw: conn, timeout: 200 * time.Millisecond}
	if err := o.write([]byte("head"), []*wire.Buffer{f}); err != nil {
		t.Error(err)
	}
	conn.Close()
	if n := <-read; n != int64(f.Len())+4 {
		t.Errorf("%d bytes of %d arrived", n, f.Len()+4)
	}
}

// slowly is a reader that is throttled to about 3 MB/s.
type slowly struct{ r *tls.Conn }

func (s slowly) Read(p []byte) (int, error) {
	time.Sleep(5 * time.Millisecond)
	return s.r.Read(p[:min(len(p), 16<<10)])
}
