package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
)

// TestPlantedStaleRead checks that the model accepts a correct history, and rejects it once one read returns the
// previous value. It covers files with and without versions, and a key that was written before the recording.
func TestPlantedStaleRead(t *testing.T) {
	for _, head := range []history.Head{{SM: "kv", Fresh: true}, {SM: "kv"}, {SM: history.Registers, Fresh: true}} {
		for _, planted := range []bool{false, true} {
			var file bytes.Buffer
			w, err := history.NewWriter(&file, head, history.Limits{})
			if err != nil {
				t.Fatal(err)
			}
			calls, now := w.NewBuffer(), int64(0)
			// The value of version v is v.
			add := func(kind kv.Op, version uint64, unknown bool) {
				o := history.Op{Kind: kind, Arg: history.Int(version)}
				if kind == kv.OpGet {
					o.Arg, o.Value = history.None, o.Arg
				}
				if head.SM == "kv" {
					o.Version = version
				}
				calls.Add(&history.Call{Invoke: now, Return: now + 1, Count: 1, Unknown: unknown, Ops: []history.Op{o}})
				now += 2
			}
			if head.Fresh {
				add(kv.OpPut, 1, false)
			}
			add(kv.OpGet, 1, false)
			add(kv.OpPut, 2, true)
			add(kv.OpGet, 2, false)
			add(kv.OpPut, 99, true) // this one never lands
			add(kv.OpPut, 3, false)
			if planted {
				add(kv.OpGet, 2, false)
			}
			add(kv.OpGet, 3, false)
			calls.Flush()
			if _, err := w.Close(); err != nil {
				t.Fatal(err)
			}
			h, err := read(&file)
			if err != nil {
				t.Fatal(err)
			}
			if v := h.check(time.Minute); len(v.violated) == 1 != planted || v.ok == 1 == planted {
				t.Errorf("%+v, planted %t: %+v", head, planted, v)
			}
		}
	}
}
