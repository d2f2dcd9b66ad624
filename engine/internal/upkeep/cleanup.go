package upkeep

import (
	"bytes"
	"encoding/binary"

	"github.com/paxbench/paxbench/wire"
)

// This file sizes the steps in which the key-value store deletes a prefix, compacts, and removes expired keys.
//
// The size decides a command's result, so the proposer states it in a header, and the store answers with a trailer:
//
//	command = op u8 | 0xff 0x7f | uvarint keys | uvarint length | from | the rest of the plain command
//	result  = the plain result | keys u16 | created u32, if the status is OK
//
// The two bytes after op are an impossible length of a key, so a store below feature.SizedSteps finds the command
// malformed. The first byte stays, because a state machine that embeds the store may have given any other a meaning.

const (
	// KeysMax is the size of the largest step.
	KeysMax = 4096

	marker       = "\xff\x7f"
	trailerBytes = 6
)

// Header is the part of a step that may differ when the step is repeated, so a receipt does not cover it.
type Header struct {
	Keys int    // the most keys that the step may handle, from 1 to KeysMax
	From []byte // a prefix deletion skips the keys before this one
}

// Wrap returns cmd with the header.
func (h Header) Wrap(cmd []byte) []byte {
	p := append([]byte{cmd[0]}, marker...)
	p = binary.AppendUvarint(p, uint64(h.Keys))
	return append(wire.AppendCommand(p, h.From), cmd[1:]...)
}

// CutHeader splits what follows the first byte of a command. ok is false unless that starts with a valid header.
func CutHeader(p []byte) (h Header, rest []byte, ok bool) {
	p, ok = bytes.CutPrefix(p, []byte(marker))
	d := wire.FieldDecoder{Rest: p}
	keys := d.Uvarint()
	from := d.Bytes()
	inRange := keys >= 1 && keys <= KeysMax
	if !ok || d.Bad || !inRange {
		return Header{}, nil, false
	}
	return Header{Keys: int(keys), From: from}, d.Rest, true
}

// Trailer tells the proposer what it needs to size the next step.
type Trailer struct {
	Keys    int    // the keys that the step has handled
	Created uint32 // the records that the store has ever created; it wraps around
}

// Append appends the trailer to a result.
func (t Trailer) Append(result []byte) []byte {
	result = binary.LittleEndian.AppendUint16(result, uint16(t.Keys))
	return binary.LittleEndian.AppendUint32(result, t.Created)
}

// statusOK is the first byte of a result that has a trailer. It equals the status of package kv, which imports this one.
const statusOK = 0

// cutTrailer splits a result. It also reports whether more keys are left. ok is false if the result has no trailer.
func cutTrailer(result []byte) (plain []byte, t Trailer, more, ok bool) {
	end := len(result) - trailerBytes
	if end < 1 || result[0] != statusOK {
		return result, t, false, false
	}
	t.Keys = int(binary.LittleEndian.Uint16(result[end:]))
	t.Created = binary.LittleEndian.Uint32(result[end+2:])
	d := wire.FieldDecoder{Rest: result[1:end]}
	d.Uvarint()
	return result[:end], t, d.Byte() != 0, true
}
