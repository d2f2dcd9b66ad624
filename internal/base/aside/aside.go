// Package aside names the files that a node sets aside. Such a file may hold the only copy of a write, so no later repair
// may replace it. Only an operator deletes it.
package aside

import (
	"strconv"
	"strings"
)

// Suffix ends the name of every file that was set aside.
const Suffix = ".lost"

// NextSuffix returns what to append to the files that are set aside next, in a directory that holds the given names. It
// is ".lost" the first time, and then "~2.lost", "~3.lost" and so on.
func NextSuffix(names []string) string {
	last := 0
	for _, name := range names {
		_, number := Parse(name)
		last = max(last, number)
	}
	if last == 0 {
		return Suffix
	}
	return "~" + strconv.Itoa(last+1) + Suffix
}

// Parse returns the name that a file had before it was set aside, and the number of that repair, from 1 on. For any other
// file, it returns the name and 0.
func Parse(name string) (original string, number int) {
	stem, isAside := strings.CutSuffix(name, Suffix)
	if !isAside {
		return name, 0
	}
	original, digits, _ := strings.CutLast(stem, "~")
	if number, err := strconv.Atoi(digits); err == nil && number > 1 {
		return original, number
	}
	return stem, 1
}
