package input

import "regexp"

// leadingZeros matches the leading zeros of a decimal number. It does not match the prefixes 0x, 0b and 0o.
var leadingZeros = regexp.MustCompile(`^([+-]?)0(_?0)*_?([0-9])`)

// Decimal removes the leading zeros from an integer that a user typed. The flag packages would parse 010 as octal 8,
// but a user who types it, or generates it with seq -w or printf, means ten.
func Decimal(text string) string { return leadingZeros.ReplaceAllString(text, "$1$3") }
