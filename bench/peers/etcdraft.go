package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/bench/peers/raftkit"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// This file is the adapter for etcd's raft library 3.6 with etcd's write-ahead
// log. It instantiates raftkit.Replica with this version's protobuf types, which are passed by value.

// etcdRaft36 returns etcd's raft, configured with asynchronous storage writes.
func etcdRaft36() peer.Engine {
	return peer.Engine{
		Name: "etcd-raft", Module: "go.etcd.io/raft/v3", NoFsync: true, Settings: raftkit.Settings,
		Open: func(c peer.Config) (peer.Replica, error) { return raftkit.Open(c, &version) },
	}
}

type parts = raftkit.Parts[raftpb.Message, raftpb.Entry, raftpb.HardState]

var version = raftkit.Version[raftpb.Message, raftpb.Entry, raftpb.HardState]{
	Append: func(buf []byte, m raftpb.Message) []byte {
		at, n := len(buf), m.Size()
		buf = slices.Grow(buf, n)[:at+n]
		if _, err := m.MarshalTo(buf[at:]); err != nil {
			panic(fmt.Sprintf("BUG: etcdraft: marshal: %v", err))
		}
		return buf
	},
	Unmarshal: func(p []byte) (m raftpb.Message, err error) {
		err = m.Unmarshal(p)
		return m, err
	},
	Parts: func(m raftpb.Message) parts {
		hard := raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		return parts{To: m.To, Entries: m.Entries, Responses: m.Responses, Hard: hard,
			HasHard: !raft.IsEmptyHardState(hard)}
	},
	Entry: func(e raftpb.Entry) (index, term uint64, data []byte) {
		if e.Type == raftpb.EntryNormal {
			data = e.Data
		}
		return e.Index, e.Term, data
	},
	Propose: func(from uint64, data [][]byte) raftpb.Message {
		entries := make([]raftpb.Entry, len(data))
		for i := range data {
			entries[i].Data = data[i]
		}
		return raftpb.Message{Type: raftpb.MsgProp, From: from, Entries: entries}
	},
	Term: func(n *raft.RawNode) uint64 { return n.BasicStatus().Term },
	Begin: func(voters []uint64, memory *raft.MemoryStorage, log *wal.WAL) error {
		members, hard := raftpb.ConfState{Voters: voters}, raftpb.HardState{Term: 1, Commit: 1}
		return errors.Join(
			memory.ApplySnapshot(raftpb.Snapshot{Metadata: raftpb.SnapshotMetadata{ConfState: members, Index: 1,
				Term: 1}}),
			memory.SetHardState(hard),
			log.SaveSnapshot(walpb.Snapshot{Index: 1, Term: 1, ConfState: &members}),
			log.Save(hard, nil))
	},
}
