package kvhttp

import (
	"errors"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

// encoding/json silently alters some input, and decodes lists of any length. DecodeTxn must refuse exactly that input.
func TestDecodeTxnIsExact(t *testing.T) {
	get := func(member string) string { return `{"then":[{"op":"get",` + member + `}]}` }
	list := func(n int) string {
		return `{"else":[` + strings.Repeat(`{"op":"get","key":"k"},`, n-1) + `{"op":"get","key":"k"}]}`
	}
	for text, valid := range map[string]bool{
		get(`"key":"\ud83d\ude00"`): true, get(`"key":"\\udc80\ufffd"`): true, get(`"key_base64":"QQ=="`): true,
		get(`"key":"\udc80"`): false, get(`"key":"\ud83d\u0041"`): false, get(`"key":"\\\ud83d"`): false,
		get(`"key":"a","KEY":"b"`): false, get(`"key_base64":"QR=="`): false, `{"if":[],"i\u0066":[]}`: false,
		`"\ud83d`: false, `"\`: false, `]`: false, list(64): true, list(65): false,
	} {
		if _, _, err := DecodeTxn([]byte(text)); (err == nil) != valid {
			t.Errorf("%.60s: %v", text, err)
		}
	}
}

// A shell easily strips the quotes from a transaction. The error must then point at the missing quote, and not at a
// misspelled "true" or a correct comma.
func TestSyntaxErrorNamesTheWrongCharacter(t *testing.T) {
	for text, want := range map[string]string{
		`{then:[]}`:    "invalid character 't' looking for beginning of object key",
		`{"then":[],}`: "invalid character '}' looking for beginning of object key",
	} {
		_, _, err := DecodeTxn([]byte(text))
		if !errors.Is(err, kvclient.ErrTxn) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
