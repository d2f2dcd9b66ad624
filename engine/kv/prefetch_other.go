//go:build !amd64 && !arm64

package kv

import "unsafe"

func prefetchLine(unsafe.Pointer) {}
