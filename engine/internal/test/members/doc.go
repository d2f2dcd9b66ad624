// Package members tests who belongs: joining, addresses, identities, certificates and versions.
package members
