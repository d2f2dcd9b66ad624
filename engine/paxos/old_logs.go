package paxos

// This file opens the logs of builds up to f9f75f0a. Those builds wrote the chosen prefix into a promise record even if a
// slot below their snapshot held a losing vote. Such slots are trimmed at the start, so that no peer takes them for chosen.

// OlderBuild notes that such a build may have written the last records.
func (s *State) OlderBuild() { s.olderBuild = true }

// mayBeOldLog reports whether such a build may have written the promise records. Its own snapshots have no checksum, but
// one that it has received from a peer may.
func (s *State) mayBeOldLog() bool { return s.olderBuild || s.checksum == 0 }
