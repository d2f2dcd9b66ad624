package handover

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Report is the content of a Speed message. Its encoding is the fields in order and little endian, followed by the
// padding. A later build may put more fields in the place of the padding.
type Report struct {
	// These three measure the round trip without a reply: the receiver deducts Echo and Held from its own time.
	Stamp int64         // the sender's time
	Echo  int64         // the last Stamp from the receiver, if Echoes is set
	Held  time.Duration // the time since that Stamp arrived

	Commit time.Duration // what a commit would take if the sender led, if HasCommit is set
	Disk   time.Duration // what a write of its log takes
	Queue  time.Duration // what the padding adds to Commit, if Padded is set

	Padding uint32 // bytes that follow the fields
	Request uint32 // the Padding that the sender wants the other nodes to send to each other

	Echoes    bool
	HasCommit bool
	Padded    bool
	Leads     bool // the sender leads a group
	Slow      bool // it is much slower than it has been
	Degraded  bool // it must not be given leadership
	Moved     bool // it has just handed over
	FastLinks bool // it has passed a selfTest
}

// reportSize is the size of an encoded report without its padding.
const reportSize = 6*8 + 2*4 + 8

func (r *Report) times() [6]*int64 {
	return [...]*int64{&r.Stamp, &r.Echo, (*int64)(&r.Held), (*int64)(&r.Commit), (*int64)(&r.Disk), (*int64)(&r.Queue)}
}

func (r *Report) flags() [8]*bool {
	return [...]*bool{&r.Echoes, &r.HasCommit, &r.Padded, &r.Leads, &r.Slow, &r.Degraded, &r.Moved, &r.FastLinks}
}

// Append appends the Data of a Speed message.
func (r *Report) Append(data []byte) []byte {
	for _, t := range r.times() {
		data = binary.LittleEndian.AppendUint64(data, uint64(*t))
	}
	data = binary.LittleEndian.AppendUint32(data, r.Padding)
	data = binary.LittleEndian.AppendUint32(data, r.Request)
	for _, set := range r.flags() {
		var b byte
		if *set {
			b = 1
		}
		data = append(data, b)
	}
	return append(data, make([]byte, r.Padding)...)
}

// durationMax limits the durations in a report, so that their sums cannot overflow.
const durationMax = time.Hour

// Decode is the inverse of Report.Append.
func Decode(data []byte) (r Report, err error) {
	if len(data) < reportSize {
		return r, fmt.Errorf("%w: speed report of %d bytes", wire.ErrFormat, len(data))
	}
	for _, t := range r.times() {
		*t = int64(binary.LittleEndian.Uint64(data))
		data = data[8:]
	}
	r.Padding = binary.LittleEndian.Uint32(data)
	r.Request = binary.LittleEndian.Uint32(data[4:])
	for i, set := range r.flags() {
		*set = data[8+i] != 0
	}
	for _, d := range []*time.Duration{&r.Held, &r.Commit, &r.Disk, &r.Queue} {
		*d = min(max(*d, 0), durationMax)
	}
	r.Request = min(r.Request, paddingMax)
	return r, nil
}
