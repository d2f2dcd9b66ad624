package session

import (
	"bytes"
	"os"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A fence must stop the late blocks below it and no others, keep the cached replies, and survive a snapshot. The sample
// pins format version 5, and must never be regenerated.
func TestFence(t *testing.T) {
	before := New(Limits{})
	defer before.Release()
	before.Open(7)
	admit(t, before, 1, 7, 1, 1, 1, "a")
	fencing := testBlock(t, 7, 4, 1, 1)
	wire.PutBlockFence(fencing.Bytes(), 3)
	before.Admit(fencing, 2, 0)
	before.Executed(7, 4, nil, true)

	encode := func(tb *Table) []byte {
		var out bytes.Buffer
		view := tb.View()
		defer view.Release()
		if err := view.Encode(&out); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	sample, err := os.ReadFile("testdata/sessions-5")
	if err != nil || !bytes.Equal(encode(before), sample) {
		t.Fatalf("encoded as %x: %v", encode(before), err)
	}
	after, err := Decode(bytes.NewReader(sample), Limits{})
	if err != nil || after.Digest() != before.Digest() {
		t.Fatalf("the sample decodes to another table: %v", err)
	}
	defer after.Release()
	for _, tb := range []*Table{before, after} {
		if v, r := admit(t, tb, 3, 7, 1, 1, 1, "again"); v != Repeat || string(r.Results) != "a" {
			t.Errorf("a repeat below the fence: %v, %+v", v, r)
		}
		if v, r := admit(t, tb, 4, 7, 2, 1, 1, "b"); v != Refused || r.Status != wire.StatusExpired {
			t.Errorf("a late block below the fence: %v, %+v", v, r)
		}
		if v, _ := admit(t, tb, 5, 7, 3, 1, 1, "c"); v != Fresh {
			t.Errorf("a late block at the fence: %v", v)
		}
		admit(t, tb, 6, 7, 5, 3, 1, "e")
		tb.Admit(fencing, 7, 0)
		if encode(tb)[0] != version {
			t.Error("the fence outlives its acknowledgement")
		}
	}
}
