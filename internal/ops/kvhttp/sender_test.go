package kvhttp

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The kernel asks for a slow client's data in bursts. A client that reads at the slowest rate must still get all of it.
func TestReaderMayPauseToDrainItsSocket(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		const burst, bursts = 128 << 10, 3
		a.expect("PUT /v1/kv/large", strings.Repeat("x", bursts*burst), "200")
		for i := range 100 {
			a.expect(fmt.Sprint("PUT /v1/kv/small", i), strings.Repeat("x", 4000), "200")
		}
		for _, head := range []string{"GET /v1/kv/large", "GET /v1/scan?prefix=small", "GET /v1/watch?prefix=small"} {
			response, _ := a.open(head, func(io.Writer) {})
			for i := range bursts {
				if _, err := io.CopyN(io.Discard, response.Body, burst); err != nil {
					t.Errorf("%s: burst %d: %v", head, i, err)
					break
				}
				time.Sleep(burst / slowestRate * time.Second)
			}
			response.Body.Close()
		}
	})
}

// A client that has stopped reading must give up its memory as soon as another request needs it, and in the end anyway.
func TestStalledReaderIsDisconnected(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		const size = 200 << 10
		a.expect("PUT /v1/kv/large", strings.Repeat("x", size), "200")
		others := a.fill(&a.answers)
		others.keep(others.bytes - size/2)
		stall := func(d time.Duration) io.Closer {
			synctest.Wait()
			response, _ := a.open("GET /v1/kv/large", func(io.Writer) {})
			time.Sleep(d)
			return response.Body
		}
		defer stall(2 * pauseMax).Close()
		a.expect("GET /v1/kv/large", "", "200")

		defer stall(2*pauseMax + drainTime).Close()
		if held := a.answers.used.Used() - others.bytes; held != 0 {
			t.Errorf("the client still holds %d bytes", held)
		}
	})
}
