package kvhttp

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
)

// Conditions must decide by the version, expiry must be neither early nor missing, and a wrong parameter must never
// make a plain write.
func TestConditionsAndExpiry(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		for _, s := range [][2]string{
			{"GET /v1/kv/k", `404 "version":0`},
			{"PUT /v1/kv/k?version=0", `200 {"version":1}`},
			{"PUT /v1/kv/k?version=0", `409 "version":1`},
			{"PUT /v1/kv/k?absent&ttl=1s", `409 "version":1`},
			{"PUT /v1/kv/k?version=", "400 whole number"},
			{"PUT /v1/kv/k?ttl=10", "400 unit"},
			{"PUT /v1/kv/k?ttl=0s", "400 above 0"},
			{"PUT /v1/kv/k?absent=false", "400 takes no value"},
			{"DELETE /v1/kv/k?prefix=other", "400 takes no value"},
			{"DELETE /v1/kv/k?prefix&version=1", "400 cannot be combined"},
			{"DELETE /v1/kv/k?version=2", `409 "version":1`},
			{"DELETE /v1/kv/k?version=1", `200 {"version":2}`},
			{"PUT /v1/kv/k?version=2&ttl=10s", `200 {"version":3}`},
		} {
			a.expect(s[0], "", s[1])
		}
		time.Sleep(10 * time.Second)
		a.expect("GET /v1/kv/k", "", `200 "version":3`)
		time.Sleep(time.Second)
		a.expect("GET /v1/kv/k", "", `404 "version":4`)

		for _, key := range []string{"p", "p/1", "p/2", "p/3", "p/4", "q"} {
			a.expect("PUT /v1/kv/"+key, "", "200")
		}
		const byPrefix = "DELETE /v1/kv/p/?prefix\nIdempotency-Key: 1"
		a.expect(byPrefix, "", `200 {"deleted_keys":4}`)
		a.expect("PUT /v1/kv/p/1", "", "200")
		a.expect(byPrefix, "", `200 {"deleted_keys":4}`)
		a.expect("GET /v1/scan", "", `200 [{"key":"p","value":"","version":1},{"key":"p/1","value":"","version":3},{"key":"q"`)
	})
}

// A transaction must execute exactly one branch, and nothing if any part of it is not understood.
func TestTransactions(t *testing.T) {
	if kv.GroupOf([]byte("a"), 2) == kv.GroupOf([]byte("b"), 2) {
		t.Fatal("the test needs keys of different groups")
	}
	withAPI(t, func(t *testing.T, a *api) {
		const create = `{"if":[{"key":"a","exists":false}],"then":[{"op":"put","key":"a","value_base64":"/w==","ttl":"1h"}],` +
			`"else":[{"op":"get","key":"a"}]}`
		for range 2 {
			a.expect("POST /v1/txn\nIdempotency-Key: 1", create, `200 {"succeeded":true,"results":[{"key":"a","version":1}]}`)
		}
		const remove = `"then":[{"op":"delete","key":"a"},{"op":"get","key_base64":"YQ=="}]}`
		for _, s := range [][2]string{
			{create, `200 {"succeeded":false,"results":[{"key":"a","value_base64":"/w==","version":1}]}`},
			{`{"if":[{"key":"a","value":""}],` + remove, `200 {"succeeded":false,"results":[]}`},
			{`{"if":[{"key":"a","verison":5}],` + remove, "400 verison"},
			{`{"if":[{"key":"a"}],` + remove, "400 if[0]"},
			{`{"if":[{"key":"a","version":1,"exists":true}],` + remove, "400 if[0]"},
			{`{"if":[{"key":"b","exists":false}],` + remove, "400 is in group"},
			{`{"if":[` + strings.Repeat(`{"key":"a","exists":true},`, 64) + `{"key":"a","exists":true}],` + remove, "400 64"},
			{`{` + remove + `{}`, "400 after top-level value"},
			{`null`, "400 need a JSON object"},
			{`{"then":[{"op":"put","key":"a"}]}`, "400 then[0]"},
			{`{"else":[{"op":"delete","key":"a","value":"x"}]}`, "400 else[0]"},
			{`{"if":[{"key":"a","version":1}],` + remove,
				`200 {"succeeded":true,"results":[{"key":"a","version":2},{"key":"a","version":2,"code":"not_found"}]}`},
		} {
			a.expect("POST /v1/txn", s[0], s[1])
		}
	})
}

// A watch must mark the end of its listing, show that it is alive, resume from a position, and say when it cannot.
// Without the parameter position, every line must still be an entry.
func TestWatch(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		watch := func(query string) (next func(want string) (position string)) {
			response, op := a.open("GET /v1/watch?prefix=k"+query, text(""))
			t.Cleanup(func() { response.Body.Close() })
			lines := bufio.NewReader(response.Body)
			return func(want string) string {
				t.Helper()
				line, err := lines.ReadString('\n')
				if checkResponse(t, op, 200, response.Header.Get("Content-Type"), line); !strings.Contains(line, want) {
					t.Fatalf("%q, %v; want %s", line, err, want)
				}
				var p Position
				json.Unmarshal([]byte(line), &p)
				return p.Position
			}
		}
		a.expect("PUT /v1/kv/k1", "", "200")
		a.expect("PUT /v1/kv/k2", "", "200")
		a.expect("DELETE /v1/kv/k2", "", "200")
		marked := watch("&position")
		marked(`"k1"`)
		position := marked("position")
		began := time.Now()
		if marked("position"); time.Since(began) > 5*time.Second {
			t.Errorf("a heartbeat after %v", time.Since(began))
		}
		plain := watch("")
		plain(`"k1"`)
		time.AfterFunc(8*time.Second, func() { a.expect("DELETE /v1/kv/k1", "", "200") })
		plain(` {"key":"k1","version":2,"deleted":true}`)

		time.Sleep(drainTime + 90*time.Second)
		if n := a.watches.Load(); n != 0 {
			t.Errorf("%d watches that nobody reads are still open", n)
		}
		watch("&position=" + position)(`{"key":"k1","version":2,"deleted":true}`)
		time.Sleep(drainTime + 90*time.Second)
		if _, err := a.kv.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		for bad, want := range map[string]string{position: "410 compacted",
			".999.999": "410 restored", "x": "400 not the position"} {
			a.expect(fmt.Sprint("GET /v1/watch?prefix=k&position=", bad), "", want)
		}
		last := watch("&position")
		last("position")
		a.EndWatches()
		last("unavailable")
	})
}

// An idempotency key must not make a write read its key, or repeat it when other callers write the same key.
func TestIdempotentWriteIsOneCommand(t *testing.T) {
	withAPI(t, func(t *testing.T, a *api) {
		group := a.cluster.Nodes[1].Group(kv.GroupOf([]byte("a"), 2))
		a.expect("PUT /v1/kv/a\nIdempotency-Key: first", "v", "200") // reads the cluster's time, which is then cached
		const callers = 8
		for _, request := range []struct{ line, body string }{
			{"PUT /v1/kv/a", "v"},
			{"POST /v1/txn", `{"then":[{"op":"put","key":"a","value":"v"}]}`},
			{"DELETE /v1/kv/a", ""},
		} {
			before := group.Metrics()
			var all sync.WaitGroup
			for i := range callers {
				all.Go(func() {
					head := fmt.Sprintf("%s\nIdempotency-Key: %.3s-%d\nContent-Length: %d", request.line, request.line, i,
						len(request.body))
					response, _ := a.open(head, text(request.body))
					defer response.Body.Close()
					p, _ := io.ReadAll(response.Body)
					if !strings.Contains(string(p), `"version"`) { // a deletion that finds no value has one too
						t.Errorf("%s: %s %s", request.line, response.Status, p)
					}
				})
			}
			all.Wait()
			after := group.Metrics()
			if commands, reads := after.Commands-before.Commands, after.Queries-before.Queries; commands != callers || reads != 0 {
				t.Errorf("%d times %s take %d commands and %d reads", callers, request.line, commands, reads)
			}
		}
	})
}
