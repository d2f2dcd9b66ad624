//go:build !linux || portable

package huge

func advise(at, size uintptr) {}
func renew([]byte)            {}
