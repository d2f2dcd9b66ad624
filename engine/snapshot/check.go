package snapshot

import (
	"bytes"
	"crypto/sha256"
	"hash"
)

// Check verifies a snapshot file while it is being streamed. Write the file's bytes to it in order, then call Err,
// which compares their hash with the checksum in the file's trailer.
type Check struct {
	sum hash.Hash
	end []byte // the last checkedEnd bytes written, which have not been hashed yet
}

// checkedEnd is the number of bytes at the end of the file that the checksum does not cover.
const checkedEnd = trailerSize - trailerHashed

// NewCheck returns a Check that expects the first byte of a snapshot file.
func NewCheck() *Check { return &Check{sum: sha256.New()} }

// Write implements io.Writer. It never fails.
func (c *Check) Write(p []byte) (int, error) {
	c.end = append(c.end, p...)
	if n := len(c.end) - checkedEnd; n > 0 {
		c.sum.Write(c.end[:n])
		c.end = append(c.end[:0], c.end[n:]...)
	}
	return len(p), nil
}

// Err returns an *Error if the bytes written so far are not a complete, undamaged snapshot file.
func (c *Check) Err() error {
	if len(c.end) < checkedEnd || string(c.end[checkedEnd-len(tailMagic):]) != tailMagic {
		return &Error{Err: errCut, Detail: "the trailer is missing"}
	}
	if !bytes.Equal(c.sum.Sum(nil), c.end[:sha256.Size]) {
		return &Error{Err: errDamaged, Detail: "checksum mismatch"}
	}
	return nil
}
