package session

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestImpossibleTablesAreRefused breaks one invariant of an encoded table at a time. A replica that accepted such a
// table would execute a retry again, or crash when it answers one.
func TestImpossibleTablesAreRefused(t *testing.T) {
	for name, edit := range map[string]func(*View){
		"":                func(*View) {},
		"negative time":   func(v *View) { v.time = -1 },
		"session 0":       func(v *View) { v.entries[0].id = 0 },
		"session twice":   func(v *View) { v.entries = append(v.entries, entryView{id: 9}) },
		"overlap":         func(v *View) { v.blocks[1].first = 2 },
		"no commands":     func(v *View) { v.blocks[1].count = 0 },
		"pending":         func(v *View) { v.blocks[1].state = pending },
		"unknown state":   func(v *View) { v.blocks[1].state = forgotten + 1 },
		"results missing": func(v *View) { v.blocks[1].state = kept },
		"results too large": func(v *View) {
			v.blocks[1].state, v.blocks[1].results = kept, wire.GetCopy(make([]byte, wire.SessionReplyBytesMax+1))
		},
		"too many blocks": func(v *View) {
			for ; len(v.blocks) <= wire.SessionBlocksMax; v.entries[0].blocks++ {
				v.blocks = append(v.blocks, Block{first: wire.Seq(10 + len(v.blocks)), count: 1, state: empty})
			}
		},
	} {
		v := &View{entries: []entryView{{id: 9, blocks: 2}},
			blocks: []Block{{first: 1, count: 2, state: empty}, {first: 3, count: 2, state: empty}}}
		edit(v)
		var encoded bytes.Buffer
		if err := v.Encode(&encoded); err != nil {
			t.Fatal(err)
		}
		v.Release()
		if _, err := Decode(&encoded, Limits{}); errors.Is(err, ErrMalformed) != (name != "") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// TestResultsStayWithTheirBlock acknowledges a block before it is executed. Its results must not be given to the
// next block, whose retry would then get the wrong reply.
func TestResultsStayWithTheirBlock(t *testing.T) {
	tb := New(Limits{})
	defer tb.Release()
	if tb.Open(9); tb.Find(9, 0) != nil {
		t.Error("a new session has a block")
	}
	tb.Admit(testBlock(t, 9, 1, 0, 1), 1, 0)
	tb.Admit(testBlock(t, 9, 2, 2, 1), 1, 1)
	tb.Executed(9, 1, []byte("one"), false)
	tb.Executed(9, 2, []byte("two"), false)
	if v, r := admit(t, tb, 2, 9, 2, 2, 1, ""); v != Repeat || string(r.Results) != "two" {
		t.Errorf("verdict %d, results %q", v, r.Results)
	}
}

// TestRetryNearTheLimits checks that a retry is recognized whatever the size of its result, and gets that result only
// if the limits allow keeping it.
func TestRetryNearTheLimits(t *testing.T) {
	for name, c := range map[string]struct {
		size int
		all  int64
		want wire.Status
	}{
		"too large":                          {101, 1000, wire.StatusUnknown},
		"the only session exceeds the total": {50, 10, wire.StatusOK},
	} {
		tb := New(Limits{Replies: 100, AllReplies: c.all})
		tb.Open(9)
		admit(t, tb, 1, 9, 1, 0, 1, string(rune(c.size))+strings.Repeat("r", c.size))
		if v, r := admit(t, tb, 2, 9, 1, 0, 1, ""); v != Repeat || r.Status != c.want {
			t.Errorf("%s: verdict %d, status %v", name, v, r.Status)
		}
		tb.Release()
	}
}
