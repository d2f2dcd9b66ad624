package kvhttp

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/engine/transport"
)

// Watches that do not read may hold only the budget. They must not hold up a watch of small values, and must get every key
// when they read again.
func TestStalledWatchesStayWithinTheBudget(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		const watches, keys, size, room = 40, 6, 100 << 10, 1 << 20
		for i := range keys {
			a.expect(fmt.Sprint("PUT /v1/kv/large", i), strings.Repeat("x", size), "200")
			a.expect(fmt.Sprint("PUT /v1/kv/small", i), strings.Repeat("x", 3000), "200")
		}
		others := a.fill(&a.pages)
		others.keep(others.bytes - room)
		open := func(prefix string) *http.Response {
			response, _ := a.open("GET /v1/watch?prefix="+prefix, func(io.Writer) {})
			synctest.Wait()
			return response
		}
		read := func(response *http.Response, n int) {
			defer response.Body.Close()
			lines := bufio.NewReader(response.Body)
			seen := map[string]bool{}
			for range n {
				line, err := lines.ReadString('\n')
				if err != nil || seen[line] || !strings.HasPrefix(line, `{"key"`) {
					t.Errorf("%.100s, %v", line, err)
				}
				seen[line] = true
			}
		}
		var stalled []*http.Response
		for range watches {
			stalled = append(stalled, open("large"))
		}
		if held := a.pages.used.Used() - others.bytes; held < room-size || held > room+3*size {
			t.Errorf("the watches are charged %d bytes, and had room for %d", held, room)
		}
		began := time.Now()
		small := open("small")
		go func() {
			time.Sleep(time.Second)
			a.expect("PUT /v1/kv/small", strings.Repeat("x", 3000), "200")
		}()
		read(small, keys+1)
		if time.Since(began) > 2*time.Second {
			t.Errorf("the small values took %v", time.Since(began))
		}
		for i, response := range stalled {
			go read(response, keys*(i%2)) // half of them leave
		}
		time.Sleep(time.Second)
		if held := a.pages.used.Used() - others.bytes; held != 0 || a.watches.Load() != 0 {
			t.Errorf("%d watches are left, with %d bytes", a.watches.Load(), held)
		}
	})
}

// A prefix deletion takes any number of steps, so the timeout must apply to each.
func TestLongPrefixDeletion(t *testing.T) {
	withDistantFollower(t, func(t *testing.T, a *api, _ *kvclient.Client) {
		for i := range 100 {
			a.expect(fmt.Sprint("PUT /v1/kv/d", i), "", "200")
		}
		a.cluster.Net.SetFault(transport.Fault{DelayMin: 1500 * time.Millisecond, DelayMax: 1500 * time.Millisecond})
		began := time.Now()
		a.expect("DELETE /v1/kv/d?prefix", "", `200 "deleted_keys":100`)
		if time.Since(began) <= RequestTimeout {
			t.Errorf("the deletion took only %v", time.Since(began))
		}
	})
}
