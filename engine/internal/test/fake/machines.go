// Package fake has the state machines and the callers that tests give to a node. It does not import package engine, whose
// own tests use it too.
package fake

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// Tally is a state machine that counts how often each command has been executed. A command's result is "text:count". A
// query for a text returns its count. The result of "large N" is N MiB of zeros.
type Tally struct {
	Counts map[string]uint64
	Hash   uint64
	Gate   func() // if set, called at the start of Apply
}

func NewTally(wire.GroupID) api.StateMachine { return &Tally{Counts: map[string]uint64{}} }

// GatedTallies creates tallies whose Apply waits for a value from tokens. Closing the channel unblocks all calls.
func GatedTallies(tokens chan struct{}) func(wire.GroupID) api.StateMachine {
	return func(id wire.GroupID) api.StateMachine {
		m := NewTally(id).(*Tally)
		m.Gate = func() { <-tokens }
		return m
	}
}

func (m *Tally) Apply(s wire.Slot, b wire.Batch, out *api.Replies) {
	if m.Gate != nil {
		m.Gate()
	}
	m.Hash = m.Hash*31 + uint64(s) + uint64(crc32.ChecksumIEEE(b.Payload()))
	for bi := b.Blocks(); ; {
		blk, ok := bi.Next()
		if !ok {
			return
		}
		for ci := blk.Commands(); ; {
			cmd, ok := ci.Next()
			if !ok {
				break
			}
			m.Counts[string(cmd)]++
			if mib, ok := bytes.CutPrefix(cmd, []byte("large ")); ok {
				n, _ := strconv.Atoi(string(mib))
				out.Append(make([]byte, n<<20))
				continue
			}
			out.Append(fmt.Appendf(nil, "%s:%d", cmd, m.Counts[string(cmd)]))
		}
	}
}

func (m *Tally) Query(dst, req []byte) ([]byte, error) {
	if string(req) == "fail" {
		return nil, errors.New("told to fail")
	}
	if string(req) == "slow" {
		time.Sleep(time.Second)
	}
	return fmt.Appendf(dst, "%d", m.Counts[string(req)]), nil
}

func (m *Tally) StateHash() uint64 { return m.Hash }

type TallyView struct {
	Counts map[string]uint64
	Hash   uint64
}

func (m *Tally) Snapshot() (api.Snapshot, error) {
	return &TallyView{maps.Clone(m.Counts), m.Hash}, nil
}

func (v *TallyView) WriteTo(w io.Writer) (int64, error) {
	p, err := json.Marshal(v)
	if err != nil {
		return 0, err
	}
	n, err := w.Write(p)
	return int64(n), err
}

func (v *TallyView) Release() { v.Counts = nil }

func (m *Tally) Restore(src io.Reader) error {
	var v TallyView
	if err := json.NewDecoder(src).Decode(&v); err != nil {
		return err
	}
	m.Counts = v.Counts
	m.Hash = v.Hash
	return nil
}

// Null is a state machine that only counts commands and returns empty results.
type Null struct{ commands int }

func NewNull(wire.GroupID) api.StateMachine { return &Null{} }

func (m *Null) Apply(_ wire.Slot, b wire.Batch, out *api.Replies) {
	m.commands += b.Commands()
	out.AppendEmpty(b.Commands())
}
func (m *Null) Query(dst, _ []byte) ([]byte, error) {
	return binary.AppendUvarint(dst, uint64(m.commands)), nil
}
func (m *Null) Snapshot() (api.Snapshot, error) { return nullView{}, nil }
func (m *Null) Restore(io.Reader) error         { return nil }

type nullView struct{}

func (nullView) WriteTo(io.Writer) (int64, error) { return 0, nil }
func (nullView) Release()                         {}

// MigrateVersion counts each migration like a command.
func (m *Tally) MigrateVersion(from, to int) error {
	m.Counts[fmt.Sprint(from, " to ", to)]++
	return nil
}
