package kvhttp

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/paxbench/paxbench/engine/kv"
)

// checkJSON refuses a transaction that encoding/json would alter, or would need much memory for.
func checkJSON(p []byte) error {
	escape := func(i int) rune { // the value of the \u escape at i, or 0
		if i+6 > len(p) || p[i] != '\\' || p[i+1] != 'u' {
			return 0
		}
		n, _ := strconv.ParseUint(string(p[i+2:i+6]), 16, 16)
		return rune(n)
	}
	for i := 0; i < len(p); i++ {
		if r := escape(i); utf16.IsSurrogate(r) {
			if i += 6; utf16.DecodeRune(r, escape(i)) == utf8.RuneError {
				return fmt.Errorf(`\u%x is half of a surrogate pair: use key_base64 or value_base64 for bytes`, r)
			}
		}
		if p[i] == '\\' {
			i++
		}
	}
	err := checkValue(json.NewDecoder(bytes.NewReader(p)), "transaction", 0)
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		// Decoder.Token may blame the wrong character, as in {then:[]}. Unmarshal finds the right one.
		return cmp.Or(json.Unmarshal(p, new(struct{})), err)
	}
	return err
}

// checkValue checks the next value, which belongs to the member name.
func checkValue(in *json.Decoder, name string, depth int) error {
	token, err := in.Token()
	if text, ok := token.(string); ok && strings.HasSuffix(strings.ToLower(name), "_base64") {
		if _, err := base64.StdEncoding.Strict().DecodeString(text); err != nil {
			return fmt.Errorf("%.30q: %v", name, err)
		}
	}
	if _, nested := token.(json.Delim); !nested {
		return err
	} else if depth > 2 {
		return errors.New("a condition or an operation cannot contain lists or objects")
	}
	var seen []string
	for n := 0; in.More(); n++ {
		inner := name
		if n == kv.MultiMax {
			return fmt.Errorf("%.30q has more than %d elements: split the transaction", name, kv.MultiMax)
		} else if token == json.Delim('{') {
			member, err := in.Token()
			if inner, _ = member.(string); err != nil {
				return err
			} else if slices.ContainsFunc(seen, func(s string) bool { return strings.EqualFold(s, inner) }) {
				return fmt.Errorf("the member %.30q is repeated: give it once", inner)
			}
			seen = append(seen, inner)
		}
		if err := checkValue(in, inner, depth+1); err != nil {
			return err
		}
	}
	_, err = in.Token()
	return err
}
