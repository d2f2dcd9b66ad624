package identity

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Config is what a Book is opened with.
type Config struct {
	Node    wire.NodeID
	Joining bool // it was not among the founding members
	Heals   int  // so many others have to answer before a vote that was forgotten is sure to be known to one of them; 0: there are none
	FS      vfs.FS
	File    string
	Random  func() uint64 // default: the machine's

	// Founders is the founding members if this node was started by a program that cannot know whether it has run before. With an empty directory
	// it then takes no frame before it has heard from all of them, and founds no cluster while one of them has data.
	Founders []wire.NodeID

	// Member reports whether a node is a member now.
	Member func(wire.NodeID) bool
	// ReadReplicas reports whether the cluster has read replicas; nil: it has none.
	ReadReplicas func() bool
	// Doubt is told that this node may have forgotten votes. When it returns the node takes part in none any more.
	Doubt func(why string)
}

// Book holds a node's standing, and what it knows of that of its peers. Methods may be called from any goroutine.
type Book struct {
	c Config

	mu      sync.Mutex
	closed  bool
	own     record
	life    uint64 // of this process
	empty   bool   // it has voted for nothing and learned nothing
	older   bool   // the directory was there before its standing
	suspect bool
	heard   map[wire.NodeID]transport.Standing // of peers, in this life
	refused map[wire.NodeID]bool               // of them, those that were refused last

	learned  record // founding and closed, as the log says, until they are on the disk
	proposal uint64 // what this node would have as the founding number
}

// Open reads the node's standing, or makes one for a directory that has none, and counts the start. life is that of this process.
// fresh: the directory was made just now.
func Open(c Config, life uint64, fresh bool) (*Book, error) {
	if c.Random == nil {
		c.Random = rand.Uint64
	}
	b := &Book{
		c: c, life: life, empty: true,
		heard: make(map[wire.NodeID]transport.Standing), refused: make(map[wire.NodeID]bool),
	}
	var err error
	if b.own, err = read(c.FS, c.File); err != nil {
		return nil, err
	}
	if fresh || b.own.directory == 0 {
		b.own, b.older = record{directory: b.draw(), cleared: c.Heals == 0}, !fresh
	}
	b.own.starts++
	b.suspect = b.own.doubt != ""
	return b, b.save()
}

// Close has nothing written from now on: the next node on this directory may have begun.
func (b *Book) Close() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// Doubt is why this node may have forgotten votes, found out in an earlier life; empty: it has not.
func (b *Book) Doubt() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.doubt
}

// draw returns a random number that is not 0.
func (b *Book) draw() uint64 {
	for {
		if n := b.c.Random(); n != 0 {
			return n
		}
	}
}

func (b *Book) save() error {
	if b.closed {
		return errors.New("engine: the node is closed")
	}
	if err := vfs.ReplaceSmall(b.c.FS, b.c.File, b.own.encode()); err != nil {
		return fmt.Errorf("engine: write %s: %w", b.c.File, err)
	}
	return nil
}

// Own is what this node says of itself.
func (b *Book) Own() transport.Standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tell()
}

func (b *Book) tell() transport.Standing {
	s := transport.Standing{Founding: b.own.founding, Directory: b.own.directory, Starts: b.own.starts, Life: b.life, Flags: transport.ReadReplicas}
	set := func(on bool, f transport.Flags) {
		if on {
			s.Flags |= f
		}
	}
	set(b.empty, transport.Empty)
	set(b.suspect, transport.Suspect)
	set(b.c.Joining, transport.Joining)
	set(b.own.closed, transport.Closed)
	set(b.empty && b.witness(), transport.Witness)
	return s
}

// Tell is what this node says to a peer that has told its own standing, or nothing yet.
func (b *Book) Tell(peer wire.NodeID, asker transport.Standing) transport.Standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.tell()
	if asker.Tells() && !b.foreign(asker) {
		s.Flags |= transport.Judges | b.remember(peer, asker)
	}
	return s
}

// agree takes over a member's founding number if the two were chosen at the same time: by two leaders, of whom each had not heard of the other's.
// That they are members of one cluster is certain, since they have met on these directories before. All take the number that the cluster was closed with, or
// the highest.
func (b *Book) agree(peer wire.NodeID, s transport.Standing) {
	if !b.foreign(s) || b.own.closed || b.own.met[peer].directory != s.Directory {
		return
	}
	if s.Flags&transport.Closed != 0 || s.Founding > b.own.founding {
		b.put(func(r *record) { r.founding = s.Founding }) // else at the next meeting
	}
}

// put changes what is on the disk, and then what this node says of itself. After an error it is as before.
func (b *Book) put(change func(*record)) error {
	was := b.own
	change(&b.own)
	err := b.save()
	if err != nil {
		b.own = was
	}
	return err
}

// foreign reports whether a standing is that of a node of another founding.
func (b *Book) foreign(s transport.Standing) bool {
	return s.Founding != 0 && b.own.founding != 0 && s.Founding != b.own.founding
}

// remember compares what a peer says of its directory with what is known of it.
func (b *Book) remember(peer wire.NodeID, s transport.Standing) transport.Flags {
	m, met := b.own.met[peer]
	switch joins := s.Flags&transport.Joining != 0; {
	case s.Flags&transport.Suspect != 0 || b.empty:
		return 0
	case joins && s.Flags&transport.Empty != 0:
		if b.c.Member(peer) {
			return transport.Forgotten
		}
		return 0
	case !met:
		return 0
	case m.directory != s.Directory:
		if s.Founding != 0 && s.Founding == b.own.founding && s.Flags&transport.Empty == 0 {
			return 0 // it was healed on the new one
		}
		return transport.Forgotten
	case s.Starts < m.starts || s.Starts == m.starts && s.Life != m.life:
		return transport.Older
	}
	return 0
}

// Voted tells that this node has voted for something, or learned something.
func (b *Book) Voted() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.empty = false
	b.own.cleared = b.own.cleared || b.older // it has voted before there were standings
}

// SetSuspect tells whether this node is suspect. One that was healed has nothing to doubt any more.
func (b *Book) SetSuspect(on bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.suspect = on
	if on || b.own.doubt == "" {
		return nil
	}
	return b.put(func(r *record) { r.doubt, r.starts = "", r.starts+startsSkipped })
}

// startsSkipped is added to the count of starts when a node is healed. A peer that was away meanwhile remembers the starts that an older copy
// has forgotten, and would make the node suspect again.
const startsSkipped = 1 << 20

// Learned tells what the log says of the founding. It returns when that is durable. anew: the cluster of before ends here, and its number with
// it. A number that stands in front of that in the log, and is read again after a restart, changes nothing.
func (b *Book) Learned(founding uint64, closed, anew bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own.founding != 0 && b.own.founding != founding && !anew && (b.own.closed || !closed) {
		return nil
	}
	b.learned = record{founding: founding, closed: closed}
	return b.saveLearned()
}

// saveLearned puts on the disk what was learned. Nobody is told of it before.
func (b *Book) saveLearned() error {
	l := b.learned
	if l.founding == 0 || b.own.founding == l.founding && (b.own.closed || !l.closed) {
		return nil
	}
	err := b.put(func(r *record) { r.founding, r.closed = l.founding, l.closed })
	if err == nil {
		b.learned = record{}
	}
	return err
}

// RetrySave tries again to put on the disk what could not be written when it was learned. It reports whether the cluster is closed: then
// there is nothing more to learn.
func (b *Book) RetrySave() (closed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.saveLearned() == nil && b.own.closed
}

// Unsure is those members whose standing matters and may have changed: whose founding number is not known to be this node's, and all as long as it is not
// known whether this node may vote; refused: those that were refused, too. Older builds are
// not asked: they would refuse, and say so in their logs.
func (b *Book) Unsure(members []wire.NodeID, refused bool) (ids []wire.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	unsure := b.own.founding == 0 || b.empty && !b.own.cleared && !b.c.Joining
	for _, id := range members {
		s, ok := b.heard[id]
		if ok && id != b.c.Node && (unsure || s.Founding != b.own.founding || b.refused[id]) && (refused || !b.refused[id]) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Errors of Judge and Admit are made by transport.Refuse, except ErrWait: what the answer depends on is not known yet.
var ErrWait = errors.New("engine: not known yet")

// How long Admit waits for what Judge does not know yet, and how often it looks.
const (
	waitMax  = 300 * time.Millisecond
	waitStep = 5 * time.Millisecond
)

// Admit is Judge, and waits a little for what is not known yet: what other peers answer, who are being called at the same time.
func (b *Book) Admit(peer wire.NodeID, s transport.Standing) error {
	for end := time.Now().Add(waitMax); ; time.Sleep(waitStep) {
		err := b.Judge(peer, s)
		if err != ErrWait {
			return err
		}
		if missing := b.unheard(); len(missing) > 0 && time.Now().After(end) {
			return transport.Refuse(transport.RejectForgotten, "this node's data directory is empty: it takes part when nodes %v have said whether they have data", missing)
		}
		if time.Now().After(end) {
			return transport.Refuse(transport.RejectForgotten, "this node's data directory is empty, and the cluster has data: %d others have to answer before it votes", b.c.Heals)
		}
	}
}

// Judge decides whether frames may pass between this node and a peer that has told its standing. An error says why not.
func (b *Book) Judge(peer wire.NodeID, s transport.Standing) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.checkPeer(peer, s)
	if plant.Is(plant.StrangersCount) {
		err = nil
	}
	b.refused[peer] = err != nil && err != ErrWait
	return err
}

func (b *Book) checkPeer(peer wire.NodeID, s transport.Standing) error {
	if s.Flags&transport.ReadReplicas == 0 && b.c.ReadReplicas != nil && b.c.ReadReplicas() {
		return transport.Refuse(transport.RejectVersion, "node %d runs a build that knows no read replicas, and this cluster has some: start it with a newer one", peer)
	}
	if !s.Tells() {
		delete(b.heard, peer)
		if b.c.Founders != nil && b.asks() {
			return b.doubt(fmt.Sprintf("its data directory is empty, and the build of node %d does not tell whether it has data", peer))
		}
		if b.own.closed {
			return transport.Refuse(transport.RejectVersion, "node %d runs a build from before the cluster was closed to older ones: start it with a newer one", peer)
		}
		return nil
	}
	s = b.hear(peer, s)
	b.agree(peer, s)
	if b.foreign(s) {
		return transport.Refuse(transport.RejectFounding, "node %d has founding number %016x, this cluster %016x: "+fromElsewhere, peer, s.Founding, b.own.founding)
	}
	if b.remember(peer, s) != 0 {
		return transport.Refuse(transport.RejectForgotten, "node %d may have forgotten votes: its data directory is empty or an older copy, and it has taken part since", peer)
	}
	if s.Flags&transport.Older != 0 && !b.suspect {
		if err := b.doubt(fmt.Sprintf("node %d knows of a later start of this node: its data directory is an older copy", peer)); err != nil {
			return err
		}
	}
	if b.asks() {
		if len(b.missing()) > 0 {
			return ErrWait
		}
		if err := b.checkEmpty(s.Founding); err != nil {
			return err
		}
		if !b.own.cleared && b.mayBeLate(s) {
			return ErrWait
		}
	}
	if err := b.checkNumber(peer, s); err != nil {
		return err
	}
	m := meeting{s.Directory, s.Starts, s.Life}
	if b.own.met[peer] == m && (b.own.founding != 0 || s.Founding == 0) {
		return nil
	}
	return b.put(func(r *record) {
		r.meet(peer, m)
		if r.founding == 0 {
			r.founding = s.Founding
		}
	})
}

// hear notes what a peer says of itself. What it has said of this node in an answer stays.
func (b *Book) hear(peer wire.NodeID, s transport.Standing) transport.Standing {
	const answers = transport.Judges | transport.Forgotten | transport.Older
	if old := b.heard[peer]; s.Flags&transport.Judges == 0 && old.Life == s.Life {
		s.Flags |= old.Flags & answers
	}
	b.heard[peer] = s
	return s
}

// Asks reports whether others have to say first whether this node, whose directory is empty, has ever voted.
func (b *Book) Asks() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.asks()
}

func (b *Book) asks() bool { return b.empty && !b.suspect && !b.own.cleared && !b.c.Joining }

// unheard is the founding members that such a node has yet to hear from.
func (b *Book) unheard() []wire.NodeID {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.missing()
}

func (b *Book) missing() (ids []wire.NodeID) {
	for _, id := range b.c.Founders {
		if _, ok := b.heard[id]; !ok && id != b.c.Node && b.asks() {
			ids = append(ids, id)
		}
	}
	return ids
}

// witness reports whether this node, whose directory is empty, knows that others have data, and none of them remembers it on another one.
func (b *Book) witness() (aware bool) {
	for _, s := range b.heard {
		if hasData(s) {
			aware = true
			if s.Flags&transport.Judges == 0 || s.Flags&transport.Forgotten != 0 {
				return false
			}
		}
	}
	return aware
}

// hasData reports whether a peer has voted for something or learned something. A suspect one may have forgotten votes, but not whom it has met.
func hasData(s transport.Standing) bool { return s.Flags&transport.Empty == 0 }

// mayBeLate reports whether this node, whose directory is empty, comes to a cluster that has data already, and has to find out first whether
// it was there before. If members with data remember it on another directory, it may still meet others whose directories are
// empty: then the cluster is being founded anew, unless nobody has decided that (Config.Founders).
func (b *Book) mayBeLate(s transport.Standing) bool {
	return hasData(s) || b.knowsOfData(b.c.Founders != nil)
}

// knowsOfData reports whether somebody has data; remembered: also if he remembers this node on another directory.
func (b *Book) knowsOfData(remembered bool) bool {
	for _, s := range b.heard {
		if hasData(s) && (remembered || s.Flags&transport.Forgotten == 0) {
			return true
		}
	}
	return false
}

// checkEmpty finds out, for a node with an empty directory, whether it has ever voted: whoever counted a vote of its own has met it. So many have to
// answer that one of them would have. One that is empty itself counts as long as nobody has data, and later if it is a witness, which has not
// lost its memory. If somebody remembers another directory it takes as many that have data, or the cluster is being founded
// anew, and what is remembered is of the one before.
func (b *Book) checkEmpty(founding uint64) error {
	told, withData, forgotten := 0, 0, wire.NodeID(0)
	data := b.knowsOfData(true)
	for id, s := range b.heard {
		switch {
		case s.Flags&transport.Judges == 0:
			continue
		case hasData(s) && (s.Founding == founding || s.Founding == 0 || founding == 0):
			withData++
		case hasData(s), data && s.Flags&transport.Witness == 0:
			continue
		}
		told++
		if s.Flags&transport.Forgotten != 0 {
			forgotten = max(forgotten, id)
		}
	}
	if forgotten == 0 && told < b.c.Heals || forgotten != 0 && withData < b.c.Heals {
		return nil
	}
	if forgotten != 0 {
		if err := b.doubt(fmt.Sprintf("its data directory is empty, and node %d has met it on another one", forgotten)); err != nil {
			return err
		}
	}
	return b.put(func(r *record) { r.cleared = true })
}

const fromElsewhere = "one of the two data directories is from an earlier founding, or from another cluster with this id; if it is the other node's, move that directory away and" +
	" start the node on an empty one, else correct the addresses of the members"

// checkNumber decides on a peer if both have data and not both have a founding number.
func (b *Book) checkNumber(peer wire.NodeID, s transport.Standing) error {
	const new = transport.Empty | transport.Suspect | transport.Joining
	if s.Flags&new != 0 || b.empty || b.suspect || b.c.Joining {
		return nil
	}
	none := func(who string, of wire.NodeID, number uint64) error {
		return transport.Refuse(transport.RejectFounding, "%s has data and no founding number, and every member of node %d's cluster has %016x: "+fromElsewhere, who, of, number)
	}
	switch {
	case s.Flags&transport.Forgotten != 0:
		return transport.Refuse(transport.RejectFounding, "node %d remembers this node on another data directory: "+fromElsewhere, peer)
	case s.Founding == 0 && b.own.closed:
		return none(fmt.Sprintf("node %d", peer), b.c.Node, b.own.founding)
	case s.Founding != 0 && b.own.founding == 0 && s.Flags&transport.Closed != 0:
		return none("this node", peer, s.Founding)
	case s.Founding != 0 && b.own.founding == 0 && s.Flags&transport.Judges == 0:
		return ErrWait // what it remembers of this node is not known
	}
	return nil
}

// doubt makes this node suspect. The reason is on the disk before anybody hears of it: others remember the new directory from then on.
func (b *Book) doubt(why string) error {
	if err := b.put(func(r *record) { r.doubt = why }); err != nil {
		return err
	}
	b.suspect = true
	b.c.Doubt(why)
	return nil
}

// WithoutReadReplicas returns the first of these members whose build is not known to understand configurations with read replicas; 0: there is none.
func (b *Book) WithoutReadReplicas(members []wire.NodeID) wire.NodeID {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range members {
		if id != b.c.Node && b.heard[id].Flags&transport.ReadReplicas == 0 {
			return id
		}
	}
	return 0
}

// Next is what the leader should have chosen through the log now: a founding number, if there is none and every member has told its standing; the
// same number, closed, if every member has it. 0: nothing.
func (b *Book) Next(members []wire.NodeID) (founding uint64, step wire.FoundingStep) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own.closed {
		return 0, 0
	}
	all := true // have the number
	for _, id := range members {
		if id == b.c.Node {
			continue
		}
		s, ok := b.heard[id]
		if !ok {
			return 0, 0
		}
		if s.Founding != 0 && b.own.founding == 0 && !b.refused[id] {
			return 0, 0 // this node is about to have it as well
		}
		all = all && s.Founding == b.own.founding && !b.refused[id]
	}
	switch {
	case b.own.founding == 0:
		if b.proposal == 0 {
			b.proposal = b.draw() | wire.FoundingMin
		}
		return b.proposal, wire.FoundingOpen
	case all:
		return b.own.founding, wire.FoundingClosed
	}
	return 0, 0
}
