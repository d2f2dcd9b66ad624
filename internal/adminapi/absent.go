package adminapi

import (
	"errors"
	"net"
	"syscall"
)

// IsAbsent reports whether an error from dialing says that no process listens at the address.
func IsAbsent(err error) bool {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		return lookup.IsNotFound
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
