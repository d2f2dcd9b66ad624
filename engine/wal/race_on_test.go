//go:build race

package wal

// stride is the step size of the fault enumerations. The race detector slows them down twentyfold and they start no
// goroutines, so with it they try only every 23rd operation or byte.
const stride = 23
