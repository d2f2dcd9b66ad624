package kvhttp

import (
	"strings"
	"testing"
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
