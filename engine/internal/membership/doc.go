// Package membership adds a node to a running cluster, and knows the addresses of the other nodes.
package membership
