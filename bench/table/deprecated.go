package table

// List returns s, or an empty slice if s is nil, so that its JSON form is [] instead of null.
//
// Deprecated: Initialize the slice when you build the record.
func List[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}
