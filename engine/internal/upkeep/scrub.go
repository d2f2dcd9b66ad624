package upkeep

// Scrubbed is an api.Checker whose positions stay valid across a restart. A large store would otherwise never have its last
// parts checked on a node that restarts every day.
type Scrubbed interface {
	// SaveScrub tries to store the result of the last Check.
	SaveScrub(position []byte)
	// SavedScrub returns a position that was stored, or nil. It is called after Open.
	SavedScrub() []byte
}
