//go:build !race

package wal

// stride is the step size of the fault enumerations. Without the race detector they try every case.
const stride = 1
