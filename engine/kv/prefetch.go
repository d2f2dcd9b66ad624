//go:build amd64 || arm64

package kv

import "unsafe"

//go:noescape
func prefetchLine(p unsafe.Pointer)
