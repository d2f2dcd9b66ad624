// Package adminapi holds what nodes tell the commands and clients that administer them: health reports, state hashes,
// which cluster they belong to, and changes of members.
package adminapi
