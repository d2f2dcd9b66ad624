package kvhttp

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

const roundTrip = 50 * time.Millisecond

// withDistantFollower runs test on a follower that is roundTrip away from the other nodes. leader is a client of those.
func withDistantFollower(t *testing.T, test func(t *testing.T, a *api, leader *kvclient.Client)) {
	withNodes(t, 3, func(t *testing.T, a *api) {
		a.cluster.Net.SetFault(transport.Fault{DelayMin: roundTrip / 2, DelayMax: roundTrip / 2})
		testcluster.Eventually(t, "node 1 leads", func() bool {
			return a.node.Group(1).Status().Leader == 1 && a.node.Group(2).Status().Leader == 1
		})
		a.expect("PUT /v1/kv/k", "small", "200")
		test(t, a, kvclient.Local(a.cluster.Nodes[1]))
	})
}

const getTxn = `{"then":[{"op":"get","key":"k"}]}`

// Requests that read small values must all share their round trips, of which a follower needs two. They would not if
// each reserved the memory for a large value meanwhile.
func TestReadsShareRoundTrips(t *testing.T) {
	withDistantFollower(t, func(t *testing.T, a *api, _ *kvclient.Client) {
		for _, x := range [][3]string{{"GET", "/v1/kv/k"}, {"GET", "/v1/scan"}, {"POST", "/v1/txn", getTxn}} {
			var clients sync.WaitGroup
			began := time.Now()
			for range 400 {
				clients.Go(func() {
					w := httptest.NewRecorder()
					a.ServeHTTP(w, httptest.NewRequest(x[0], x[1], strings.NewReader(x[2])))
					if !strings.Contains(w.Body.String(), `"value":"small"`) {
						t.Errorf("%s: %s", x[1], w.Body)
					}
				})
			}
			if clients.Wait(); time.Since(began) >= 3*roundTrip {
				t.Errorf("%s: the requests took %v", x[1], time.Since(began))
			}
		}
	})
}

// A read is answered from the follower's replica, which learns of a write later than the writer. It must see the write.
func TestReadsAreLinearizable(t *testing.T) {
	withDistantFollower(t, func(t *testing.T, a *api, leader *kvclient.Client) {
		for i := range 8 { // the keys cover both groups
			for _, path := range []string{"/v1/kv/", "/v1/scan?prefix="} {
				if _, err := leader.Put(t.Context(), fmt.Sprint(i), []byte(path)); err != nil {
					t.Fatal(err)
				}
				a.expect(fmt.Sprint("GET ", path, i), "", fmt.Sprintf(`200 "value":%q`, path))
			}
		}
	})
}

// A malformed read must get its 400 from a node without a quorum too. A 503 would make the client try again for ever.
func TestMalformedReadNeedsNoQuorum(t *testing.T) {
	withNodes(t, 3, func(t *testing.T, a *api) {
		a.cluster.Net.SetFault(transport.Fault{Drop: 1})
		a.expect("GET /v1/scan?limit=0", "", "400 limit")
		a.expect("GET /v1/kv/"+strings.Repeat("k", kv.KeyBytesMax+1), "", "400 key")
		a.expect("GET /v1/kv/k", "", "503")
	})
}

// Clients that do not take their large answers may hold only the budget. The others must wait, and then get theirs.
func TestLargeAnswersStayWithinTheBudget(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		const size, fit = 200 << 10, 8
		a.expect("PUT /v1/kv/k", strings.Repeat("\x00", size), "200") // six times as large in JSON
		others := a.fill(&a.answers)
		others.keep(others.bytes - fit*6*size)
		for _, x := range [][2]string{{"GET /v1/kv/k"}, {"GET /v1/scan?limit=1"}, {"POST /v1/txn", getTxn}} {
			var clients sync.WaitGroup
			answered, read := make(chan bool, 2*fit), make(chan struct{})
			for range cap(answered) {
				clients.Go(func() {
					response, _ := a.open(fmt.Sprintf("%s\nContent-Length: %d", x[0], len(x[1])), text(x[1]))
					defer response.Body.Close()
					answered <- true
					<-read
					if n, _ := io.Copy(io.Discard, response.Body); response.StatusCode != http.StatusOK || n < 6*size {
						t.Errorf("%s: %s, %d bytes", x[0], response.Status, n)
					}
				})
			}
			time.Sleep(time.Second)
			if len(answered) != fit {
				t.Errorf("%s: %d answers are in memory", x[0], len(answered))
			}
			a.expect("PUT /v1/kv/other", "x", "200")
			close(read)
			clients.Wait()
		}
	})
}

// A value may be larger than the replica knew when the transaction began. The transaction may have deleted it, so it must
// be returned even if no memory is left.
func TestValueGrowsUnderATransaction(t *testing.T) {
	withDistantFollower(t, func(t *testing.T, a *api, leader *kvclient.Client) {
		a.expect("PUT /v1/kv/k", "small", "200")
		if _, err := leader.Put(t.Context(), "k", []byte(strings.Repeat("x", 900<<10))); err != nil {
			t.Fatal(err)
		}
		others := share{budget: &a.answers}
		time.AfterFunc(time.Millisecond, func() { // while the transaction is in flight
			others.grow(a.answers.used.Room())
		})
		a.expect("POST /v1/txn", getTxn, `200 "value":"xxx`)
		if synctest.Wait(); a.answers.used.Used() != others.bytes {
			t.Error("the transaction has kept its share")
		}
	})
}

// A large write needs longer than RequestTimeout to cross a slow link, and must get that time. A small one must not.
func TestLargeWriteGetsMoreTime(t *testing.T) {
	withDistantFollower(t, func(t *testing.T, a *api, _ *kvclient.Client) {
		arrives := time.Now().Add(3 * RequestTimeout)
		a.cluster.Net.Filter(func(_, _ wire.NodeID, f *wire.Buffer) bool {
			h, _ := wire.ParseHeader(f.Bytes())
			return h.Kind != wire.KindForward || time.Now().After(arrives)
		})
		a.expect("PUT /v1/kv/k", "small", "504 unknown")
		a.expect("PUT /v1/kv/k", strings.Repeat("x", 1000<<10), "200")
	})
}
