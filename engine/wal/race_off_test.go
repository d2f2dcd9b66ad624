//go:build !race

package wal

// stride makes the fault injection tests try every stride-th case. Without the race detector they try all cases.
const stride = 1
