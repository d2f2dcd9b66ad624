package env

// Commit returns the revision that this binary was built from, and whether the checkout had local changes. The revision
// is empty if the binary does not record it.
//
// Deprecated: Use [Version].
func Commit() (revision string, modified bool) {
	_, revision, modified = Version()
	return revision, modified
}
