package kvhttp

import (
	"errors"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

// A lenient decoder would alter a key, drop a condition or read a list of any length. DecodeTxn must refuse exactly that.
func TestDecodeTxnIsExact(t *testing.T) {
	get := func(member string) string { return `{"then":[{"op":"get",` + member + `}]}` }
	list := func(n int) string {
		return `{"else":[` + strings.Repeat(`{"op":"get","key":"k"},`, n-1) + `{"op":"get","key":"k"}]}`
	}
	for text, valid := range map[string]bool{
		get(`"key":"\ud83d\ude00"`): true, get(`"key":"\\udc80\ufffd"`): true, get(`"key_base64":"QQ=="`): true,
		get(`"key":"\udc80"`): false, get(`"key":"\ud83d\u0041"`): false, get(`"key":"\\\ud83d"`): false,
		get(`"key":"a","KEY":"b"`): false, get(`"key_base64":"QR=="`): false, `{"if":[],"i\u0066":[]}`: false,
		`"\ud83d`: false, `"\`: false, `]`: false, `null`: false, `{}{}`: false, `{"if":null}`: true,
		get(`"keybase64":"QQ=="`): false, `{"iff":[]}`: false, list(64): true, list(65): false,
	} {
		if _, _, err := DecodeTxn([]byte(text)); (err == nil) != valid {
			t.Errorf("%.60s: %v", text, err)
		}
	}
}

// The error must say where the mistake is, in the terms of the JSON. A shell easily strips the quotes, for example.
func TestErrorNamesThePlace(t *testing.T) {
	for text, want := range map[string]string{
		`{then:[]}`:                         "invalid character",
		`{"then":[],}`:                      "invalid character ',' at start of value, at byte 11",
		`[]`:                                "need a JSON object",
		`{"then":{}}`:                       `"/then" must be a list`,
		`{"then":[{"op":"get","key":7}]}`:   `"/then/0/key" must be a string`,
		`{"if":[{"key":"k","version":-1}]}`: `"/if/0/version" must be a whole number`,
		`{"if":[{"key_base64":1}]}`:         `"/if/0/key_base64" must be a string in base64`,
		`{"if":[{"key":"k","key":"l"}]}`:    `"/if/0/key"`,
		`{"if":[{"key":"k","verson":1}]}`:   `"/if/0/verson": unknown object member name`,
	} {
		_, _, err := DecodeTxn([]byte(text))
		if !errors.Is(err, kvclient.ErrTxn) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
