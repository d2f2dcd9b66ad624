package remedy

import (
	"cmp"
	"fmt"
	"strings"
)

// RecoveryQuorum describes the nodes that a recovering node must hear from; see paxos.Config.HealQuorum.
const RecoveryQuorum = "a majority of the cluster, not counting itself"

// A supervisor keeps a flag until someone removes it, so advice to use one of these flags includes its warning.
const (
	RejoinWarning = "remove --rejoin once the node has started: every start with it suspends the node's vote, so " +
		"the cluster stops if several nodes restart with it"
	AcceptTornWarning = "remove --accept-torn-tail once the node has started: it would also accept later damage, " +
		"which can lose acknowledged writes"
)

// String returns the remedy in one line, for a log.
func (r Remedy) String() string { return strings.Join(r.Lines(), "; ") }

// First returns the wording of the first action. The remedy must have a step.
func (r Remedy) First() string { return r.Case.Text(r.Steps[0].Do) }

// Lines returns a line for each condition, followed by the warnings.
func (r Remedy) Lines() []string {
	lines := r.Brief()
	if r.Has(Rejoin) || r.Has(ResetAndRejoin) {
		lines = append(lines, RejoinWarning)
	}
	if r.Has(AcceptTornTail) {
		lines = append(lines, AcceptTornWarning)
	}
	return lines
}

// Brief is like Lines, but leaves out the warnings.
func (r Remedy) Brief() (lines []string) {
	for i, s := range r.Steps {
		if i > 0 && s.If == r.Steps[i-1].If {
			lines[len(lines)-1] += ", or " + r.Case.Text(s.Do)
		} else {
			lines = append(lines, conditionTexts[s.If]+r.Case.Text(s.Do))
		}
	}
	return lines
}

var conditionTexts = [conditions]string{
	NewCluster:      "if the cluster is new, ",
	NeverRan:        "if this node has never run, ",
	RanBefore:       "if it has run before, its data is gone, and it must not start as a new node: ",
	PowerLoss:       "if the only damage is a last write that a power loss has torn, that write was never acknowledged: ",
	NoPowerLoss:     "after any other cause, it may have been acknowledged: ",
	OtherVoters:     "if the cluster now has other voters, ",
	FlagsRight:      "if the flags match the other nodes', this directory was not created for this cluster: ",
	FlagLeftOver:    "if --rejoin is only left from an earlier start, ",
	OnlyStore:       "if only the store is damaged, ",
	MajorityRuns:    "if a majority of the members keeps running, ",
	MajorityLost:    "if a majority is permanently lost, ",
	CopyCurrent:     "if you are sure that this node's directory is an up-to-date copy, ",
	NodeLost:        "if it is permanently lost, ",
	PeerLost:        "if another member or its data cannot be brought back, ",
	DirectoryLost:   "if only its directory is lost, ",
	RestoredWithout: "if the cluster was restored without this node, ",
	KeepThisCluster: "to keep this cluster instead, ",
	WrongDirectory:  "if it was started without its volume or on the wrong directory, ",
	NeverAdded:      "if 'paxbench members list' on the members does not show this node, they will not answer it: ",
	StillWaits:      "if this does not end within a minute, the node cannot recover in this cluster: ",
	Otherwise:       "otherwise ",
}

const rejoinText = "start it once with --rejoin, while " + RecoveryQuorum + ", is running"

// actionTexts holds the wording of each action. Text fills in the words in braces.
var actionTexts = [actions]string{
	Wait:  "leave it running, and start the other members",
	Start: "start it again",
	StartAfterPeers: "start the other members, and then this node: it recovers by itself if " + RecoveryQuorum +
		", is intact and has a leader",
	StopOther: "stop the other process, or check --node and --data-dir",
	FixAccess: "correct the owner or the mode of that file, so that the node's user can read and write everything in " +
		"{dir}, and check that the volume is not read-only. This error is no sign of lost data",
	FixFlags:           "check --data-dir",
	FreeSpace:          "free space on the disk that holds its data",
	Upgrade:            "upgrade this node; nothing is wrong with the others",
	DropBootstrap:      "leave out --bootstrap: the node has run before",
	DropRejoin:         "remove the flag instead",
	DropAcceptTornTail: "start without --accept-torn-tail, so that the node recovers from its peers",
	Leave: "leave it as it is: it is no longer a member, and the cluster does not need its data. A new node needs an " +
		"empty directory and an ID that was never used",

	Add:         "add it ('paxbench members add')",
	PutBack:     "restore the file from a copy",
	UseOriginal: "stop it and start it on the directory with which it last voted",
	Repair:      "repair the log from the other nodes' logs or from a copy ('paxbench wal repair {dir} --from DIR --from DIR')",
	RebuildStore: "start it once with --rebuild-store while another node is running: it fetches the state from there, " +
		"and keeps its log and its ID",
	Rejoin:           rejoinText,
	DiscardAndRejoin: "move its data directory away and start it once with --rejoin",
	ResetAndRejoin:   "remove the file, and " + rejoinText,
	StartEmpty:       "stop it, move its data directory aside, and start it again while the others are running",
	JoinAgain: "move the directory away, and from now on start it with --join-via and the members' addresses, " +
		"or add them to --peers and use --join",
	JoinAsNew: "move the directory away and start the node like a new one, with --join-via and --join-as-replica, or " +
		"with --join: a read replica has no votes to lose",
	Replace: "while a majority of all nodes is running, remove it ('paxbench members remove {node}') and add a new node " +
		"with an empty directory and an ID that was never used",
	RemoveStanding: "remove the file: the node is the only member of its cluster",
	RestoreOthers:  "leave it running, and start the other initial members, after restoring the same backup on those that lack it",
	Review: "find the cause in its output, and check its disk. Once status exits with 0, delete {path} on that node. After a " +
		"divergence, keep a copy, because the files may hold writes that the others lack",

	Init:           "create it with 'paxbench init' (Node.Bootstrap)",
	Bootstrap:      "start it with --start auto each time, or once with --bootstrap",
	AcceptTornTail: "start once with --accept-torn-tail",
	GiveUpWrite: "restart this node once with 'paxbench serve --accept-torn-tail' and its usual flags, and then remove " +
		"that flag. This risks the write that it has discarded: one that a power loss tore was never acknowledged, but " +
		"one that the disk has erased may have been, and can then be lost",
	RemoveMarker:  "stop this node and remove {path}",
	RestoreCopy:   "restore a copy of the whole directory",
	RestoreBackup: "restore a backup",
	Refound:       "stop all nodes and create a new cluster from the remaining data ('paxbench refound --from DIR')",
}

// specificTexts holds the wordings that replace those of actionTexts for one cause.
var specificTexts = map[Cause]map[Action]string{
	StoreInUse:   {StopOther: "stop the other process; the store is not damaged"},
	NotDirectory: {FixFlags: "check --data-dir: the path or one of its parents is a file"},
	OtherNode: {
		FixFlags: "check --node, --cluster-id, --peers, --mode, --quorum, --auxiliary, --join and --data-dir; --peers " +
			"must keep the IDs from this node's first start, even after the members have changed",
		StartEmpty: "move the directory away, keep it, and start the node on an empty one",
	},
	OtherGroups: {FixFlags: "start it with --groups {groups}; to change the number, bootstrap a new cluster and copy the " +
		"data into it"},
	StateOnDisk: {
		FixFlags:      "start it with --store disk",
		RebuildStore:  "to move this node's state into memory, " + actionTexts[RebuildStore],
		RestoreBackup: "to move the state into memory, restore a backup into a new directory",
	},
	NoDonor:      {StartAfterPeers: "start a node that has an intact store, and then this one again"},
	CannotRejoin: {RebuildStore: "use --rebuild-store"},
	CorruptLog: {Repair: "repair the damage that 'paxbench wal verify {dir}' shows, from the other nodes' logs or from a " +
		"copy ('paxbench wal repair {dir} --from DIR --from DIR')"},
	IdentityGone:   {PutBack: "restore the file 'identity' in {path}"},
	SnapshotGone:   {PutBack: "restore the snapshot"},
	StoreDamaged:   {PutBack: "put back the store that belongs to this directory"},
	TornTail:       {Start: startTornText},
	UnrepairedTail: {Start: startTornText},
	OlderLog: {
		PutBack:      "put the right wal directory back",
		RemoveMarker: "give up the writes that the log lacks by deleting {path}",
	},
	Diverged: {
		Replace: "while a majority of the members is up, remove this node and add a new one (Group.ChangeMembers, 'paxbench members')",
		Refound: "recover as a new cluster from the directory that has the right data ('paxbench refound')",
	},
	SecondCluster: {
		PutBack:      "start this node on its original directory, if that exists",
		Replace:      "leave it stopped, remove it from the other cluster ('paxbench members remove {node}') and add a new node",
		RemoveMarker: "stop the other one's nodes and remove {path}",
	},
	WrongData:     {Refound: "stop all nodes, and create a new cluster from the other members' directories: paxbench refound --from DIR"},
	Recovering:    recoveringTexts,
	Stuck:         recoveringTexts,
	AwaitsMembers: {Wait: actionTexts[Wait] + "; if the members have changed since bootstrap, start the current ones"},
	AwaitsQuorum:  {JoinAsNew: "start a node with --join-via on an empty directory"},
	Down: {
		Rejoin: "start it on an empty one while the others are running",
		JoinAsNew: "start this read replica like a new one, with --join-via and --join-as-replica, or " +
			"with --join",
	},
	StoreFailed: {Start: "start the node again: it checks its store, and rebuilds it or prints the remedy"},
	Unfinished: {Start: "start the node as it is. Unless it had stopped cleanly or runs with --strict-torn-tail, it " +
		"discards the write, and votes again once all voters, or enough intact ones, have answered"},
}

const startTornText = "start the node as it is: it recovers any lost votes from the other nodes before it votes again"

var recoveringTexts = map[Action]string{
	Wait:         "leave it running, and start the members that do not answer: it needs them to recover",
	RemoveMarker: "stop this node and remove the file home from its directory",
	AcceptTornTail: "start once with --accept-torn-tail, and without --rejoin (this has no effect if a member has " +
		"seen a vote or a start that the directory lacks)",
	JoinAgain: actionTexts[JoinAgain] + ". If it was removed, it also needs an ID that was never used",
}

// Text returns the wording of action a in this case.
func (c Case) Text(a Action) string {
	switch {
	case a == Replace && c.Replacement != "":
		return "replace it: " + c.Replacement
	case a == Wait && c.AllAnswer:
		return "leave it running: all members are up, and it recovers once it reaches enough that are intact"
	case a == RestoreCopy && c.mayHaveUnseenVoters(): // here, because the step may have a condition with a warning too
		return "if this node is still the only voter, " + actionTexts[RestoreCopy]
	case a == Bootstrap && c.Join:
		return "start it once with --bootstrap as well"
	case a == Bootstrap && c.Peers == 1:
		return "start it with --start alone each time, or once with --bootstrap"
	}
	node := "ID"
	if c.Node != 0 {
		node = fmt.Sprint(uint32(c.Node))
	}
	words := strings.NewReplacer("{dir}", cmp.Or(c.Dir, "DATA-DIR"), "{path}", c.Path, "{node}", node,
		"{groups}", fmt.Sprint(c.Groups))
	return words.Replace(cmp.Or(specificTexts[c.Cause][a], actionTexts[a]))
}
