package adminapi

// The names of the resources.
const (
	ResourceMemory = "memory"
	ResourceDisk   = "disk"
)

// Resource says how much memory or disk space a node has left.
type Resource struct {
	Name    string `json:"name"`
	Size    int64  `json:"size_bytes"`
	Free    int64  `json:"free_bytes"`
	Reserve int64  `json:"reserve_bytes"` // Full is set below this much free space
	Warning int64  `json:"warning_bytes"` // Scarce is set below this much free space
	Scarce  bool   `json:"scarce,omitempty"`
	Full    bool   `json:"full,omitempty"`
}

// Noun names the resource in a sentence.
func (r Resource) Noun() string {
	if r.Name == ResourceDisk {
		return "disk space"
	}
	return r.Name
}

// Remedy says what to do if the resource is scarce.
func (r Resource) Remedy() string {
	if r.Name == ResourceDisk {
		return "free space on the disk of its data directory, enlarge the disk, or shrink the state"
	}
	return "raise its memory limit, which needs no restart, or shrink the state"
}
