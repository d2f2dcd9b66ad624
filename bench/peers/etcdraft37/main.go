// Command etcdraft37 is plumbing for the benchmark: it runs a node (see package node) with etcd's raft 3.7. It is a
// separate module because a program can link only one version of a module, and the peers command links 3.6. It
// instantiates raftkit.Replica with this version's protobuf types, which are passed by pointer.
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/paxbench/paxbench/bench/peers/node"
	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/bench/peers/raftkit"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func main() {
	text := os.Getenv(node.Variable)
	if text == "" {
		fmt.Fprintf(os.Stderr, "etcdraft37: started by bench/peers, which sets %s\n", node.Variable)
		os.Exit(2)
	}
	os.Exit(node.Main(text, func(name string) (peer.Engine, error) {
		return peer.Engine{Name: name, NoFsync: true,
			Open: func(c peer.Config) (peer.Replica, error) { return raftkit.Open(c, &version) }}, nil
	}))
}

type parts = raftkit.Parts[*raftpb.Message, *raftpb.Entry, *raftpb.HardState]

var version = raftkit.Version[*raftpb.Message, *raftpb.Entry, *raftpb.HardState]{
	Append: func(buf []byte, m *raftpb.Message) []byte {
		buf, err := proto.MarshalOptions{}.MarshalAppend(buf, m)
		if err != nil {
			panic(fmt.Sprintf("BUG: etcdraft37: marshal: %v", err))
		}
		return buf
	},
	Unmarshal: func(p []byte) (*raftpb.Message, error) {
		m := new(raftpb.Message)
		return m, proto.Unmarshal(p, m)
	},
	Parts: func(m *raftpb.Message) parts {
		p := parts{To: m.GetTo(), Entries: m.Entries, Responses: m.Responses}
		if m.GetTerm() != 0 || m.GetVote() != 0 || m.GetCommit() != 0 {
			p.Hard, p.HasHard = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}, true
		}
		return p
	},
	Entry: func(e *raftpb.Entry) (index, term uint64, data []byte) {
		if e.GetType() == raftpb.EntryNormal {
			data = e.Data
		}
		return e.GetIndex(), e.GetTerm(), data
	},
	Propose: func(from uint64, data [][]byte) *raftpb.Message {
		entries := make([]raftpb.Entry, len(data)) // one allocation for all entries
		list := make([]*raftpb.Entry, len(data))
		for i := range data {
			entries[i].Data = data[i]
			list[i] = &entries[i]
		}
		return &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &from, Entries: list}
	},
	Term: func(n *raft.RawNode) uint64 { return n.BasicStatus().GetTerm() },
	Begin: func(voters []uint64, memory *raft.MemoryStorage, log *wal.WAL) error {
		one := uint64(1)
		members, hard := &raftpb.ConfState{Voters: voters}, &raftpb.HardState{Term: &one, Commit: &one}
		return errors.Join(
			memory.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{ConfState: members, Index: &one,
				Term: &one}}),
			memory.SetHardState(hard),
			log.SaveSnapshot(&walpb.Snapshot{Index: &one, Term: &one, ConfState: members}),
			log.Save(hard, nil))
	},
}
