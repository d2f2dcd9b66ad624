package result

import "fmt"

// Store describes the keys of a key-value store during a run.
type Store struct {
	// Full is true if every key existed when the warm-up began. Filled is the number of keys that the run wrote to
	// achieve that. Safety.Acked includes those writes, and no other figure does.
	Full   bool   `json:"full"`
	Filled uint64 `json:"filled"`
	// FoundValueBytes is the mean size of some values that a running cluster already had under the keys of a load that
	// reads. Only old records have it, because a load now has keys of its own.
	FoundValueBytes int `json:"found_value_bytes,omitempty"`

	// These fields count the operations of Latencies.Response by whether their key existed.
	Hits    uint64 `json:"hits"`    // reads that found a value
	Misses  uint64 `json:"misses"`  // reads that found none
	Updates uint64 `json:"updates"` // writes that replaced a value
	Inserts uint64 `json:"inserts"` // writes that created their key
}

// HitRate returns the fraction of reads that found a value. ok is false if s is nil or there were no reads.
func (s *Store) HitRate() (rate float64, ok bool) {
	if s == nil || s.Hits+s.Misses == 0 {
		return 0, false
	}
	return float64(s.Hits) / float64(s.Hits+s.Misses), true
}

// StartedEmpty reports whether the run's load began on an empty key-value store.
func (r *Result) StartedEmpty() bool {
	c := &r.Config
	return !r.Voided && c.SM == "kv" && (c.Cluster == "process" || c.Cluster == "inproc") &&
		(r.Store == nil || !r.Store.Full)
}

// storeWords describes the state of the store when the load began, if that is known.
func (r *Result) storeWords() []string {
	switch {
	case r.StartedEmpty():
		return []string{"store empty at the start"}
	case r.Store == nil:
		return nil
	case r.Store.Full:
		return []string{"store filled first"}
	}
	return []string{"store not filled first"}
}

// lookups returns the report's lines about operations whose key did not exist. s may be nil.
func (s *Store) lookups() (lines []string) {
	if rate, ok := s.HitRate(); ok {
		lines = append(lines, fmt.Sprintf("hit rate %s: %s of %s found no value", percent(rate),
			Count(float64(s.Misses)), plural(s.Hits+s.Misses, "read")))
	}
	if s != nil && s.Inserts > 0 {
		lines = append(lines, fmt.Sprintf("%s of %s created their key", Count(float64(s.Inserts)),
			plural(s.Inserts+s.Updates, "write")))
	}
	return lines
}

// percent formats a fraction. It shows 100% only for exactly 1.
func percent(v float64) string {
	if v < 1 {
		v = min(v, 0.999)
	}
	return fmt.Sprintf("%.3g%%", 100*v)
}
