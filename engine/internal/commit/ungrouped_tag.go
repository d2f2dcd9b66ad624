//go:build nogroupcommit

package commit

func init() { runRound = (*Syncer).ungroupedRound }
