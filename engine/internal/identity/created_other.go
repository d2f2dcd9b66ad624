//go:build !linux || portable

package identity

func created(string) (at int64, ok bool) { return 0, false }
