package wire

import "fmt"

// Incarnation is the generation of a node's acceptor state, that is, of its votes and promises. It increases each time
// the node recovers after possibly losing some of that state (see engine/paxos/vote_recovery.go). The first incarnation
// is 0 and is never encoded.
//
// Incarnations are appended to a frame's body and counted in its header, so frames carry no extra bytes until some node
// has recovered:
//
//	0      4          12
//	| node | number   | ...    in ascending node order; numbers are non-zero
type Incarnation struct {
	Node   NodeID
	Number uint64 // counter<<32 | random, so that each recovery attempt has a unique number
}

const (
	incarnationSize = 12
	incarnationsMax = incarnationSize * NodesMax
)

// AppendIncarnation appends the encoding of in to dst. Incarnations must be appended in ascending node order.
func AppendIncarnation(dst []byte, in Incarnation) []byte {
	if in.Node == 0 || in.Number == 0 {
		panic(fmt.Sprintf("BUG: wire: incarnation %d of node %d", in.Number, in.Node))
	}
	return le.AppendUint64(le.AppendUint32(dst, uint32(in.Node)), in.Number)
}

// IterIncarnations returns an iterator over the incarnations of a decoded message or record.
func IterIncarnations(p []byte) IncarnationIter { return IncarnationIter{p} }

// IncarnationIter iterates over encoded incarnations.
type IncarnationIter struct{ rest []byte }

// Next returns the next incarnation; ok is false at the end.
func (it *IncarnationIter) Next() (in Incarnation, ok bool) {
	if len(it.rest) < incarnationSize {
		return in, false
	}
	in = Incarnation{NodeID(le.Uint32(it.rest)), le.Uint64(it.rest[4:])}
	it.rest = it.rest[incarnationSize:]
	return in, true
}

// cutIncarnations splits n incarnations off the end of body and validates them. ParseHeader has already checked that
// body is long enough.
func cutIncarnations(body []byte, n int) (rest, incarnations []byte, err error) {
	if n == 0 {
		return body, nil, nil
	}
	at := len(body) - n*incarnationSize
	rest, incarnations = body[:at:at], body[at:]
	last := NodeID(0)
	for it := IterIncarnations(incarnations); ; {
		in, ok := it.Next()
		if !ok {
			return rest, incarnations, nil
		}
		if in.Node <= last || in.Number == 0 {
			return nil, nil, fmt.Errorf("%w: incarnation %d of node %d after node %d", ErrFormat, in.Number,
				in.Node, last)
		}
		last = in.Node
	}
}

// putIncarnations writes incarnations to the end of the frame p and their count to its header.
func putIncarnations(p, incarnations []byte) {
	if len(incarnations) > 0 {
		le.PutUint16(p[6:], uint16(len(incarnations)/incarnationSize))
		copy(p[len(p)-len(incarnations):], incarnations)
	}
}
