//go:build !linux || portable

package machine

func advise(at, size uintptr) {}
func renew([]byte)            {}
