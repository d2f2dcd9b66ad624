//go:build race

package wal

// stride makes the fault injection tests try only every 23rd operation or byte. The race detector slows these tests
// down twentyfold, and has little to check because they start no goroutines.
const stride = 23
