package kvhttp

import (
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/kv"
)

// exact refuses a misspelled member, which would leave a condition out. Package json itself refuses repeated members and
// text that is not Unicode.
var exact = json.JoinOptions(json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true),
	jsonv1.MatchCaseSensitiveDelimiter(true))

// unmarshal decodes p into v. Its errors name the place in p, and no Go type.
func unmarshal(p []byte, v any) error {
	err := json.Unmarshal(p, v, exact)
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("%.200v, at byte %d", e.Err, e.ByteOffset+1)
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return err
	case e.JSONPointer == "":
		return errNoObject
	case e.Err == nil:
		return fmt.Errorf("%.60q has a value of the wrong type", e.JSONPointer)
	}
	return fmt.Errorf("%.60q: %.200v", e.JSONPointer, e.Err)
}

var errNoObject = errors.New("need a JSON object")

// base64Bytes is a string in strict base64, which has one spelling for each value.
type base64Bytes []byte

func (b *base64Bytes) UnmarshalText(text []byte) (err error) {
	*b, err = base64.StdEncoding.Strict().AppendDecode([]byte{}, text)
	return err
}

// txnList is a list of a transaction. Its limit applies while it is read, which bounds the memory.
type txnList[T any] []T

func (l *txnList[T]) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	if in.PeekKind() != '[' {
		return json.UnmarshalDecode(in, (*[]T)(l))
	}
	if _, err := in.ReadToken(); err != nil {
		return err
	}
	for in.PeekKind() != ']' {
		var element T
		if err := json.UnmarshalDecode(in, &element); err != nil {
			return err
		}
		if len(*l) == kv.MultiMax {
			return fmt.Errorf("a list has more than %d elements: split the transaction", kv.MultiMax)
		}
		*l = append(*l, element)
	}
	_, err := in.ReadToken()
	return err
}
