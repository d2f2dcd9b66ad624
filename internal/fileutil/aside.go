package fileutil

import (
	"strconv"
	"strings"
)

// This file names the files that a node sets aside. Such a file may hold the only copy of a write, so no later repair
// may replace it. Only an operator deletes it.

// AsideSuffix ends the name of every file that was set aside.
const AsideSuffix = ".lost"

// NextAsideSuffix returns what to append to the files that are set aside next, in a directory that holds the given names. It
// is ".lost" the first time, and then "~2.lost", "~3.lost" and so on.
func NextAsideSuffix(names []string) string {
	last := 0
	for _, name := range names {
		_, number := ParseAside(name)
		last = max(last, number)
	}
	if last == 0 {
		return AsideSuffix
	}
	return "~" + strconv.Itoa(last+1) + AsideSuffix
}

// ParseAside returns the name that a file had before it was set aside, and the number of that repair, from 1 on. For any other
// file, it returns the name and 0.
func ParseAside(name string) (original string, number int) {
	stem, isAside := strings.CutSuffix(name, AsideSuffix)
	if !isAside {
		return name, 0
	}
	original, digits, _ := strings.CutLast(stem, "~")
	if number, err := strconv.Atoi(digits); err == nil && number > 1 {
		return original, number
	}
	return stem, 1
}
