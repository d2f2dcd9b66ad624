package kvclient

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/kv"
)

// restless is a store in which a job moves between the first and the last key after every read.
type restless struct {
	direct
	from, to string
}

func (r *restless) read(ctx context.Context, req []byte) ([]byte, error) {
	p, err := r.direct.read(ctx, req)
	must(r.do(ctx, kv.AppendDelete(nil, []byte(r.from))))
	must(r.do(ctx, kv.AppendPut(nil, []byte(r.to), []byte("job"))))
	r.from, r.to = r.to, r.from
	return p, err
}

// An answer that joins two reads shows the job twice or not at all.
func TestScanIsOneRead(t *testing.T) {
	for _, keys := range []int{1, 127, 128, 200, scanPageRows - 1} {
		ctx, store := t.Context(), &restless{direct{store: kv.New()}, "a", "z"}
		c := &Client{groups: []group{store}}
		must(c.Put(ctx, "a", []byte("job")))
		for i := range keys {
			must(c.Put(ctx, fmt.Sprint("m", i), nil))
		}
		for range 3 {
			page, next, err := c.ScanPage(ctx, "", "", 10_000)
			if len(page) != keys+1 || next != "" || err != nil {
				t.Errorf("a page has %d of %d entries, and continues at %q: %v", len(page), keys+1, next, err)
			}
			var values strings.Builder
			for e, err := range c.Scan(ctx, "", "") {
				values.Write(must(e, err).Value)
			}
			if values.String() != "job" {
				t.Errorf("a scan of %d keys has the values %q", keys+1, &values)
			}
		}
	}
}

// Pages must have every key once and in order, whatever the number of groups, the limit and the sizes of the values.
func TestScanPagesCoverEveryKey(t *testing.T) {
	const keys = 300
	for _, groups := range []int{1, 5} {
		ctx, c := t.Context(), &Client{}
		for range groups {
			c.groups = append(c.groups, direct{store: kv.New()})
		}
		for i := range keys {
			value := make([]byte, i)
			if i%100 < 2 {
				value = make([]byte, scanPageBytes+1)
			}
			must(c.Put(ctx, fmt.Sprintf("k%03d", i), value))
		}
		for _, limit := range []int{1, 7, 1000} {
			seen := 0
			for from, pages := "k", 0; from != "" && pages <= keys; pages++ {
				page, next, err := c.ScanPage(ctx, "k", from, limit)
				if from = next; len(page) == 0 || len(page) > limit || err != nil {
					t.Fatalf("%d groups, limit %d: a page has %d entries: %v", groups, limit, len(page), err)
				}
				for _, e := range page {
					if want := fmt.Sprintf("k%03d", seen); e.Key != want {
						t.Fatalf("%d groups, limit %d: got %s, want %s", groups, limit, e.Key, want)
					}
					seen++
				}
			}
			if seen != keys {
				t.Errorf("%d groups, limit %d: got %d keys", groups, limit, seen)
			}
		}
	}
}
