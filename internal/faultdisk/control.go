package faultdisk

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
)

// This file implements the control channel between a node and its parent process. The parent sends Conditions as one
// line of JSON, and the node replies with one line that holds an Answer. The channel runs over pipes that the parent
// created, never over a network port.

// Answer is the node's reply to a control request.
type Answer struct {
	Disk   *Conditions `json:"disk"` // the requested conditions; nil if the line is not an Answer
	Counts Counts      `json:"counts"`
	Error  string      `json:"error,omitempty"`
}

// Serve reads conditions from r, applies them, and writes an Answer to w for each, until r reaches EOF. It returns the
// first read or write error, or nil at EOF.
func (d *Disk) Serve(r io.Reader, w io.Writer) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		var a Answer
		var c Conditions
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			a.Error = err.Error()
		} else {
			d.Set(c)
		}
		a.Disk = &c
		a.Counts = d.Counts()
		if err := json.NewEncoder(w).Encode(a); err != nil {
			return fmt.Errorf("disk: control channel: %w", err)
		}
	}
	return lines.Err()
}
