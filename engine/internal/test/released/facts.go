package main

import (
	"crypto/sha256"
	"fmt"
	"strconv"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// The files beside a cluster's data directories, which are named for their nodes.
const (
	factsFile  = "facts.json"
	backupFile = "backup"
)

const clusterID = 7

// facts describes a stored cluster, and holds what the release reported before it was stopped.
type facts struct {
	Flags   map[string]string // the settings of serve; nil if a program embeds the nodes
	Initial int               // the number of initial members; a node with a higher ID has joined
	Nodes   []wire.NodeID     // the nodes that have a data directory
	Voters  []wire.NodeID
	Spare   wire.NodeID // a voter without which the cluster works, or 0

	State  state
	Backup *state // the state in the backup, or nil if there is no backup

	// Doomed starts the keys that were being deleted and purged when the nodes were killed. It is empty after a clean stop.
	Doomed string

	// Session has executed only sessionCommand, in SessionSlot. It is 0 if there is no such session.
	Session     wire.SessionID
	SessionSlot wire.Slot

	Stock map[string]int // the state of the typed service, which has no State
}

// state is the content of a key-value store.
type state struct {
	Rows     map[string]string // see readRows
	Hashes   []uint64          // the state hash of each group; nil if commands may have followed
	Expiring uint64            // the number of keys with a time to live
	Once     bool              // onceKey was put with the idempotency key onceID
}

const (
	onceKey   = "once"
	onceValue = "first"
	onceID    = "the stored idempotency key"
)

const sessionKey = "counter of the session"

var sessionCommand = kv.AppendIncr(nil, []byte(sessionKey), 1)

// readRows returns a description of each key of a store, including deleted and reserved ones, under the quoted key.
func readRows(groups int, query func(wire.GroupID, []byte) ([]byte, error)) (map[string]string, error) {
	rows := map[string]string{}
	for g := wire.GroupID(1); int(g) <= groups; g++ {
		for from, more := uint64(0), true; more; more = from != 0 {
			answer, err := query(g, kv.AppendQueryScan(nil, from, 0, true))
			if err != nil {
				return nil, err
			}
			page, err := kv.DecodeScanPage(answer)
			if err != nil {
				return nil, err
			}
			for r, ok := page.Next(); ok; r, ok = page.Next() {
				rows[strconv.Quote(string(r.Key))] = fmt.Sprintf("group %d, version %d, slot %d: %s", g, r.Version, r.Slot,
					describeValue(r))
			}
			if err := page.Err(); err != nil {
				return nil, err
			}
			from = page.NextRow
		}
	}
	return rows, nil
}

const deleted = "deleted"

func describeValue(r kv.Row) string {
	switch {
	case !r.Present:
		return deleted
	case len(r.Value) <= 64:
		return strconv.Quote(string(r.Value))
	}
	sum := sha256.Sum256(r.Value)
	return fmt.Sprintf("%d bytes with the hash %x", len(r.Value), sum[:8])
}

// readHashes returns the state hash of each group, which covers every command and its result.
func readHashes(groups int, query func(wire.GroupID, []byte) ([]byte, error)) (hashes []uint64, err error) {
	for g := wire.GroupID(1); int(g) <= groups; g++ {
		answer, err := query(g, kv.AppendQueryDigest(nil))
		if err != nil {
			return nil, err
		}
		digest, err := kv.DecodeDigest(answer)
		if err != nil {
			return nil, err
		}
		hashes = append(hashes, digest.Hash)
	}
	return hashes, nil
}
