package kvhttp

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// A body may take as long as it needs at slowestRate, but must not pause for longer than pauseMax. For responses, see sender.
const (
	slowestRate = 1 << 10 // bytes per second
	pauseMax    = 10 * time.Second
)

// deadline returns the time by which a transfer must go on, if it has moved n bytes since it began.
func deadline(began time.Time, n int) time.Time {
	left := time.Until(began.Add(pauseMax + time.Duration(n)*time.Second/slowestRate))
	return time.Now().Add(min(left, pauseMax))
}

// bodySize checks what the headers say of a request's body, and returns the most that it can hold.
func bodySize(w http.ResponseWriter, r *http.Request) (int64, error) {
	switch coding := strings.Join(r.Header.Values("Content-Encoding"), ", "); {
	case r.Header.Get("Content-Range") != "":
		return 0, invalid("a value cannot be written in parts: send all of it, without Content-Range")
	case coding != "" && !strings.EqualFold(coding, "identity"):
		w.Header().Set("Accept-Encoding", "identity")
		return 0, refuse(http.StatusUnsupportedMediaType, "invalid", "the body must have no Content-Encoding")
	case r.ContentLength > wire.CommandBytesMax:
		return 0, engine.ErrTooLarge
	case r.ContentLength < 0:
		return wire.CommandBytesMax, nil
	}
	return r.ContentLength, nil
}

// readBody returns the body of r.
func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if r.ContentLength == 0 {
		return nil, nil
	}
	body := bytes.NewBuffer(make([]byte, 0, max(r.ContentLength, 0)+bytes.MinRead))
	_, err := body.ReadFrom(&pacedReader{in: http.MaxBytesReader(w, r.Body, wire.CommandBytesMax), w: w, began: time.Now()})
	switch {
	case err == nil:
		return body.Bytes(), nil
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, engine.ErrTooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, refuse(http.StatusRequestTimeout, "timeout", "not executed: the body arrived too slowly")
	}
	return nil, invalid("not executed: the body is broken: %v", err)
}

type pacedReader struct {
	in    io.Reader
	w     http.ResponseWriter
	began time.Time
	n     int
}

func (r *pacedReader) Read(p []byte) (int, error) {
	_ = http.NewResponseController(r.w).SetReadDeadline(deadline(r.began, r.n)) // if it fails, so does Read
	n, err := r.in.Read(p)
	r.n += n
	return n, err
}
