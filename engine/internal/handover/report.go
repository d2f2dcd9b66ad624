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

// Encode returns the Data of a Speed message.
func (r *Report) Encode() []byte {
	data := make([]byte, binary.Size(r)+int(r.Padding))
	_, _ = binary.Encode(data, binary.LittleEndian, r) // the size is right
	return data
}

// durationMax limits the durations in a report, so that their sums cannot overflow.
const durationMax = time.Hour

// Decode is the inverse of Report.Encode.
func Decode(data []byte) (r Report, err error) {
	if _, err := binary.Decode(data, binary.LittleEndian, &r); err != nil {
		return r, fmt.Errorf("%w: speed report of %d bytes", wire.ErrFormat, len(data))
	}
	for _, d := range []*time.Duration{&r.Held, &r.Commit, &r.Disk, &r.Queue} {
		*d = min(max(*d, 0), durationMax)
	}
	r.Request = min(r.Request, paddingMax)
	return r, nil
}
