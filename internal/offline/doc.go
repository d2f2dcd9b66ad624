// Package offline holds the work on a node's data that needs no running node, for both the engine and the commands: backup
// files, filling a new directory, and explaining why a directory does not open.
package offline
