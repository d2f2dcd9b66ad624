package cli

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"io"
	"strconv"

	"github.com/paxbench/paxbench/wire"
)

// exactBallots encodes a ballot from 2^53 on as a string of its digits, because many JSON readers would round the number.
// The ballots of a restored cluster are that high.
var exactBallots = jsonv2.WithMarshalers(jsonv2.MarshalToFunc(func(e *jsontext.Encoder, b wire.Ballot) error {
	if b < 1<<53 {
		return e.WriteToken(jsontext.Uint(uint64(b)))
	}
	return e.WriteToken(jsontext.String(strconv.FormatUint(uint64(b), 10)))
}))

// WriteWithBallots is like the Encode method of a JSONEncoder, for a value that holds ballots.
func WriteWithBallots(w io.Writer, v any, indent bool) error {
	text, err := jsonv2.Marshal(v, json.DefaultOptionsV1(), exactBallots)
	if err != nil {
		return err
	}
	e := JSONEncoder(w)
	if indent {
		e.SetIndent("", " ")
	}
	return e.Encode(json.RawMessage(text))
}
