package wire

import (
	"reflect"
	"testing"
)

// oldMessages pairs each message with what v0.9.0 may send for it.
var oldMessages = []struct{ own, old Message }{
	{Message{Kind: KindInvite, Round: 0xd1, Chosen: 9}, Message{Kind: KindSeen, Round: 0xd1, Chosen: 9}},
	{Message{Kind: KindDescriptor, Data: []byte("mode multi\n")}, chunkOf("mode multi\n")},
	{Message{Kind: KindHashes, Data: AppendHashes(nil, []Hash{{4, 5, false}, {6, 1<<64 - 1, true}})},
		chunkOf(`hashes [{"slot":4,"hash":5},{"slot":6,"hash":18446744073709551615,"results":true}]` + "\n")},
}

func chunkOf(text string) Message {
	return Message{Kind: KindSnapChunk, Total: uint64(len(text)), Data: []byte(text)}
}

// oldDirectives pairs each directive with what v0.5.0 logs for it.
var oldDirectives = []struct {
	Directive
	session SessionID
	first   string
	acked   Seq
}{
	{Directive{DirectiveUUID, FoundingMin + 5, 2}, FoundingMin + 5, "\x02PXBFOUN", 0},
	{Directive{DirectiveUUID, 1<<64 - 1, 1}, 1<<64 - 1, "\x01PXBFOUN", 0},
	{Directive{DirectiveLevels, 7, 2}, 1<<64 - 1, "\x01PXBFOUN", 0x702},
	{Directive{DirectiveResultsReset, 0, 2}, 1<<64 - 1, "\x01PXBFOUN", 1<<40 | 2},
	{Directive{DirectiveTime, 42, 0}, 1<<64 - 1, "\x00PXBTIME", 42},
	{Directive{DirectiveTimeReset, 41, 0}, 1<<64 - 1, "\x00PXBBACK", 41},
	{Directive{DirectiveSaltedOpen, 99, 0}, 0, "\x00PXBSALT", 99},
}

func directivesBatch() []byte {
	p := make([]byte, BatchHeaderSize)
	for _, d := range oldDirectives {
		p = d.Append(p)
	}
	PutBatchHeader(p, BatchBlocks, CompressNone, len(oldDirectives), 0, len(p)-BatchHeaderSize, len(p)-BatchHeaderSize)
	return p
}

// TestOldMessages checks that both encodings of a message are read alike.
func TestOldMessages(t *testing.T) {
	for _, c := range oldMessages {
		for _, m := range []Message{c.old, c.own} {
			m.FromOldEncoding()
			if !reflect.DeepEqual(m, c.own) {
				t.Errorf("read as %+v, want %+v", m, c.own)
			}
		}
	}
}

// TestOldDirectives checks both encodings of each directive. Replicas would diverge if a build misread an old log, or
// took a client's block for a directive.
func TestOldDirectives(t *testing.T) {
	for _, c := range oldDirectives {
		first := Seq(le.Uint64([]byte(c.first)))
		for _, p := range [][]byte{c.Append(nil), block(c.session, first, c.acked)} {
			if b, _, err := ParseBlock(p); err != nil || b.Directive() != c.Directive || b.Count() != 0 {
				t.Errorf("%x is not read as %+v: %v", p, c.Directive, err)
			}
		}
		for _, p := range [][]byte{block(7, first, c.acked), block(c.session, 1, c.acked), block(c.session, first, c.acked, nil)} {
			if b, _, err := ParseBlock(p); err != nil || b.Directive().Kind != 0 {
				t.Errorf("%x is not read as a client's block: %v", p, err)
			}
		}
	}
}

// TestMalformedDirectivesAndHashes changes one byte at a time to a value that no encoder writes.
func TestMalformedDirectivesAndHashes(t *testing.T) {
	for _, c := range [][2]byte{{0, 1}, {11, 0x80}, {16, 0}, {17, 1}, {24, 1}, {27, 1}, {27, 4}, {27, 7}, {28, 1}} {
		p := Directive{DirectiveLevels, 1, 3}.Append(nil)
		p[c[0]] = c[1]
		if _, _, err := ParseBlock(append(p, 0)); err == nil {
			t.Errorf("the block %x is accepted", p)
		}
	}
	for _, at := range []int{7, 16, 17} {
		m := Message{Kind: KindHashes, Group: 1, From: 1, Data: make([]byte, max(hashSize, at+1))}
		m.Data[at] = 2
		if m.check() == nil {
			t.Errorf("the hashes %x are accepted", m.Data)
		}
	}
}
