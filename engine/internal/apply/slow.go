//go:build !planted || !linux

package apply

func busyWait() {}
