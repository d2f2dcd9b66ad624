// Package storage tests what is kept: restarts, disk faults, snapshots, backups and recovery as a new cluster.
package storage
