package input

import "github.com/paxbench/paxbench/internal/base/units"

// Decimal removes the leading zeros from an integer that a user typed. The flag packages would parse 010 as octal 8,
// but a user who types it, or generates it with seq -w or printf, means ten.
func Decimal(text string) string { return units.Decimal(text) }
