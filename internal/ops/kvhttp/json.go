package kvhttp

import (
	"cmp"
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"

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
		return fmt.Errorf("%.200v, at byte %d in %.60q", e.Err, e.ByteOffset+1, cmp.Or(e.JSONPointer, "/"))
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return err
	case e.JSONPointer == "":
		return errNoObject
	case e.GoType == reflect.TypeFor[base64Bytes]():
		return fmt.Errorf("%.60q must be a string in base64", e.JSONPointer)
	case e.Err == nil || e.JSONKind == '0':
		return fmt.Errorf("%.60q must be %s", e.JSONPointer, expected[e.GoType.Kind()])
	}
	return fmt.Errorf("%.60q: %.200v", e.JSONPointer, e.Err)
}

// expected describes the kinds of a transaction's fields.
var expected = map[reflect.Kind]string{
	reflect.Bool: "true or false", reflect.Uint64: "a whole number that is not negative", reflect.String: "a string",
	reflect.Struct: "an object", reflect.Slice: "a list",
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
