package wire

import (
	"bytes"
	"runtime/metrics"
	"testing"

	"github.com/paxbench/paxbench/internal/feature"
)

// The fuzz targets check that untrusted bytes cannot make a decoder panic, read out of bounds, trust a false count or
// length, or accept something that the encoder would never produce. Each target decodes its input under an allocation
// limit. If the input is accepted, encoding it again must give the same bytes.

// bounded runs f and fails the test if f allocates more than size bytes plus some slack. The allocation counter is
// process-wide and updated in batches, so the test fails only if every attempt exceeds the limit.
func bounded(t *testing.T, size int, f func()) {
	t.Helper()
	const slack = 256 << 10 // for error messages and background work by the runtime and the fuzzer
	n := uint64(0)
	for range 8 {
		before := heapAllocated()
		f()
		if n = heapAllocated() - before; n <= uint64(size)+slack {
			return
		}
	}
	t.Fatalf("allocated %d bytes, %d and %d are allowed", n, size, slack)
}

func heapAllocated() uint64 {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

// inside reports whether view lies within whole.
func inside(view, whole []byte) bool {
	if cap(view) == 0 {
		return true
	}
	for i := range whole {
		if &whole[i] == &view[:1][0] {
			return len(view) <= len(whole)-i
		}
	}
	return false
}

// fuzzBodies fuzzes the decoders for the given kinds. It wraps arbitrary bodies in a frame with a valid header and CRC,
// and uses the bodies of the golden vectors as seeds.
func fuzzBodies(f *testing.F, kinds ...Kind) {
	for _, v := range goldenVectors(f) {
		if h, err := CheckFrame(v.bytes); err == nil {
			for i, k := range kinds {
				if h.Kind == k {
					f.Add(byte(i), uint32(h.Group), uint32(h.From), v.bytes[HeaderSize:])
				}
			}
		}
	}
	f.Fuzz(func(t *testing.T, i byte, group, from uint32, body []byte) {
		p := forge(kinds[int(i)%len(kinds)], testCluster, GroupID(group), NodeID(from), body)
		bounded(t, 8*len(p), func() { // allows for a copy and an encoding, each rounded up to its size class
			if again, err := decodeAny(p); err == nil && !bytes.Equal(again, p) {
				t.Fatalf("accepted\n%s but encodes to\n%s", hexLines(p), hexLines(again))
			}
		})
	})
}

func FuzzDecodeMessage(f *testing.F) {
	fuzzBodies(f, KindPrepare, KindPromise, KindReject, KindAccept, KindAccepted, KindHeartbeat, KindHeartbeatAck,
		KindFetch, KindLearn, KindProbe, KindProbeAck, KindSnapChunk, KindSnapAck, KindHealRequest, KindHealReply,
		KindMembers,
		KindAny, KindFastAccepted, KindFastChosen, KindResign, KindLease, KindBack, KindSeen, KindHeld, KindSum,
		KindReadIndex, KindReadIndexAck, KindForward, KindPiece, KindReceipt, KindInvite, KindDescriptor, KindHashes,
		KindPresent, KindSpeed, KindCapacity, KindInviteCheck, KindInviteCheckAck, KindClock)
}

func FuzzDecodeRecord(f *testing.F) {
	fuzzBodies(f, KindRecPromise, KindRecTrim, KindRecMembers, KindRecVote)
}
func FuzzDecodePropose(f *testing.F) { fuzzBodies(f, KindPropose) }
func FuzzDecodeReply(f *testing.F)   { fuzzBodies(f, KindReply) }
func FuzzDecodeQuery(f *testing.F)   { fuzzBodies(f, KindQuery) }
func FuzzDecodeAnswer(f *testing.F)  { fuzzBodies(f, KindAnswer) }
func FuzzDecodeQueries(f *testing.F) { fuzzBodies(f, KindQueries) }
func FuzzDecodeAnswers(f *testing.F) { fuzzBodies(f, KindAnswers) }
func FuzzDecodeControl(f *testing.F) {
	fuzzBodies(f, KindHello, KindWelcome, KindAdmin, KindAdminReply)
}

// FuzzCheckFrame feeds in raw bytes, as a network port would. It corrects the CRC of each complete frame, so that the
// fuzzer can reach the decoders behind that check.
func FuzzCheckFrame(f *testing.F) {
	for _, v := range goldenVectors(f) {
		f.Add(v.bytes)
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		bounded(t, 8*len(p), func() {
			h, err := ParseHeader(p)
			if err != nil {
				return
			}
			if h.Size() < HeaderSize || h.Size() > FrameMax || h.Kind.IsPeer() && h.Kind.IsClient() {
				t.Fatalf("header %+v", h)
			}
			if len(p) < h.Size() {
				if _, err := CheckFrame(p); err != ErrShort {
					t.Fatalf("frame of %d bytes in %d: %v", h.Size(), len(p), err)
				}
				return
			}
			frame := bytes.Clone(p[:h.Size()])
			le.PutUint32(frame[28:], frameCRC(frame))
			if _, err := CheckFrame(frame); err != nil {
				t.Fatalf("with the right CRC: %v", err)
			}
			if again, err := decodeAny(frame); err == nil && !bytes.Equal(again, frame) {
				t.Fatalf("accepted\n%s but encodes to\n%s", hexLines(frame), hexLines(again))
			}
		})
	})
}

func FuzzVotes(f *testing.F) {
	for _, v := range peerVectors(f) {
		if Kind(v.bytes[5]) == KindPromise {
			f.Add(v.bytes[AcceptHeadroom+promiseTail:], uint64(1001), uint64(1<<64-1))
		}
	}
	f.Fuzz(func(t *testing.T, p []byte, first, last uint64) {
		bounded(t, 2*len(p), func() {
			if checkVotes(p, Slot(first), Slot(last)) != nil {
				return
			}
			again := make([]byte, 0, len(p))
			prev := Slot(0)
			for it := (&Message{Votes: p}).IterVotes(); ; {
				v, ok := it.Next()
				if !ok {
					break
				}
				if v.Slot <= prev || v.Slot < Slot(first) || v.Slot > Slot(last) || v.Ballot == 0 ||
					!inside(v.Value.Bytes(), p) {
					t.Fatalf("vote %+v after slot %d", v, prev)
				}
				prev = v.Slot
				again = AppendVote(again, v)
			}
			if !bytes.Equal(again, p) {
				t.Fatalf("votes\n%s encode to\n%s", hexLines(p), hexLines(again))
			}
		})
	})
}

func FuzzParseBatch(f *testing.F) {
	for _, v := range valueVectors() {
		f.Add(v.bytes)
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		// Only decompression may allocate more than the input size: up to BatchBytesMax, rounded up to the next size
		// class.
		bounded(t, len(p)+BatchBytesMax*3/2, func() {
			b, err := ParseBatch(p)
			if err != nil {
				if !b.IsZero() {
					t.Fatal("a refused batch has content")
				}
				return
			}
			if !bytes.Equal(b.Bytes(), p) || !inside(b.Payload(), p) || b.Commands() > b.RawLen() {
				t.Fatalf("batch %+v of\n%s", b, hexLines(p))
			}
			buf := Get(0)
			defer buf.Release()
			plain, err := b.Plain(buf)
			if err != nil {
				return
			}
			walkBatch(t, plain, b)
		})
	})
}

// walkBatch iterates over all blocks and commands in plain, the uncompressed form of b, and checks the totals against
// b.
func walkBatch(t *testing.T, plain, b Batch) {
	blocks, commands, size := 0, 0, 0
	for it := plain.Blocks(); ; {
		blk, ok := it.Next()
		if !ok {
			break
		}
		blocks++
		size += len(blk.Bytes())
		bytesSeen := 0
		for it := blk.Commands(); ; {
			cmd, ok := it.Next()
			if !ok {
				break
			}
			commands++
			bytesSeen += len(cmd)
		}
		if bytesSeen > len(blk.Bytes()) {
			t.Fatalf("commands of %d bytes in a block of %d", bytesSeen, len(blk.Bytes()))
		}
	}
	if blocks != b.BlockCount() || commands != b.Commands() || size != b.RawLen() || size != plain.RawLen() {
		t.Fatalf("walked %d blocks, %d commands, %d bytes of %+v", blocks, commands, size, b)
	}
}

func FuzzParseBlock(f *testing.F) {
	for _, v := range valueVectors() {
		f.Add(v.bytes)
	}
	f.Add(AppendSchema(nil, feature.Schemas, 1, []byte("schema")))
	f.Add(Directive{Kind: DirectiveTime, Value: 1}.Append(nil))
	f.Fuzz(func(t *testing.T, p []byte) {
		bounded(t, 2*len(p), func() {
			b, n, err := ParseBlock(p)
			if err != nil {
				return
			}
			if n != len(b.Bytes()) || n > len(p) || !inside(b.Bytes(), p) || b.Count() > n {
				t.Fatalf("block of %d commands, %d bytes of %d", b.Count(), n, len(p))
			}
			again := AppendBlockHeader(nil, b.Session(), b.First(), b.Acked(), b.Count(), n-BlockHeaderSize)
			if b.Fence() != 0 {
				PutBlockFence(again, b.Fence())
			} else if p[blockKindAt] != 0 {
				again = b.Directive().Append(nil)
				if b.Directive().Kind == DirectiveSchema {
					again = AppendSchema(nil, int(b.Level()), b.Version(), b.Bytes()[BlockHeaderSize:])[:BlockHeaderSize]
				}
			}
			if again = append(again, b.Bytes()[BlockHeaderSize:]...); !bytes.Equal(again, p[:n]) {
				t.Fatalf("block\n%s encodes to\n%s", hexLines(p[:n]), hexLines(again))
			}
		})
	})
}

func FuzzParseMembers(f *testing.F) {
	for _, v := range recordVectors() {
		f.Add(v.bytes)
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		bounded(t, 8*len(p), func() {
			nodes, err := ParseMembers(p)
			if err != nil {
				return
			}
			h, err := ParseHeader(p)
			if err != nil || len(nodes) == 0 || len(nodes) > NodesMax {
				t.Fatalf("members %v, %v", nodes, err)
			}
			r := MembersRecord(h.Cluster, h.From, nodes)
			defer r.Frame.Release()
			if !bytes.Equal(r.Frame.Bytes()[HeaderSize:], p[HeaderSize:]) {
				t.Fatalf("members %v encode to\n%s", nodes, hexLines(r.Frame.Bytes()))
			}
		})
	})
}
