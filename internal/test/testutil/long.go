package testutil

import (
	"os"
	"testing"
)

// This file marks the tests that are too slow for 'make test': exhaustive searches, tests that compile
// other builds, and costly cluster scenarios. 'make long' runs them, and so does 'make check'. docs/internals/testing.md
// says when to mark a test.
//
// The Makefile finds these tests by searching for the calls of Long and LongEnabled, so make them in the body of the test function
// itself, not in a helper.

// LongEnabled reports whether the long tests are requested, which TEST_LONG=1 in the environment does. A search can use
// it to choose between a sample and its full size.
func LongEnabled() bool { return os.Getenv("TEST_LONG") != "" }

// Long skips the test unless the long tests are requested.
func Long(t testing.TB) {
	t.Helper()
	if !LongEnabled() {
		t.Skip("long test: run 'make long', or set TEST_LONG=1")
	}
}

// Slow skips the test in short mode, which 'make quick' uses. It is for tests that take about a second or more.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow test: run 'make test'")
	}
}
