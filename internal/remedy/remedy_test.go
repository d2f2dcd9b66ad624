package remedy

import (
	"flag"
	"iter"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table in docs/reference/remedies.md")

// The manual must give the advice that the node gives.
func TestManual(t *testing.T) {
	const file = "../../docs/reference/remedies.md"
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	code := regexp.MustCompile(`'(paxbench [^']+)'|((?:serve )?--[a-z][a-z-]+(?: auto| alone| [A-Z]{2,}| --[a-z-]+)*)`)
	want := code.ReplaceAllString(Table(), "`$1$2`")
	table := regexp.MustCompile(`\| What has happened .*\n(\|.*\n)*`)
	if *update {
		page = table.ReplaceAllLiteral(page, []byte(want))
		if err := os.WriteFile(file, page, 0o666); err != nil {
			t.Fatal(err)
		}
	}
	if string(table.Find(page)) != want {
		t.Errorf("%s is outdated; run 'go test ./internal/remedy -update' to get:\n%s", file, want)
	}
}

// allCases yields a cause with every combination of the facts that a remedy depends on.
func allCases(cause Cause) iter.Seq[Case] {
	return func(yield func(Case) bool) {
		for members := range MinMembers + 1 {
			c := example(cause, members)
			facts := []*bool{&c.Changed, &c.Removed, &c.Whole, &c.ReadReplica, &c.NeedsAll, &c.Unattended, &c.FixedMembers}
			for bits := range 1 << len(facts) {
				for i, fact := range facts {
					*fact = bits>>i&1 == 1
				}
				for c.Verdict = Vouched; c.Verdict <= Lost; c.Verdict++ {
					if !yield(c) {
						return
					}
				}
			}
		}
	}
}

// No case may lack a remedy, advise what the node would refuse, or risk acknowledged writes while there is a safe way.
func TestEveryCase(t *testing.T) {
	for cause := Unknown + 1; cause < causes; cause++ {
		for c := range allCases(cause) {
			r := For(c)
			forbid := func(wrong bool, why string) {
				if wrong {
					t.Fatalf("%+v %s: %s", c, why, r)
				}
			}
			rejoins := slices.ContainsFunc([]Action{Rejoin, DiscardAndRejoin, ResetAndRejoin, StartEmpty}, r.Has)
			runs := cause == Recovering || cause == Stuck
			forbid(len(r.Steps) == 0, "has no remedy")
			forbid(rejoins && !c.CanRecover() && cause != OtherNode, "cannot recover") // that situation is not its own
			forbid(r.Has(Replace) && c.FixedMembers && cause != SecondCluster, "cannot change its members")
			forbid(r.Has(AcceptTornTail) && runs && c.Verdict != Damaged, "cannot be vouched for")
			forbid(r.Has(AcceptTornTail) && c.CanRecover() && cause != Stuck, "needs no vouching")
			forbid(r.Has(StartAfterPeers) && len(c.Members) == 2 && cause != NoDonor, "would wait for ever")
			forbid(cause == NoAccess && !slices.Equal(r.Steps, either(FixAccess)), "has lost nothing")
			asks := func(c Condition) bool { return slices.ContainsFunc(r.Steps, func(s Step) bool { return s.If == c }) }
			forbid(cause == Empty && !asks(RanBefore), "is not warned against a bootstrap")
			forbid(!runs && asks(PowerLoss) && !asks(NoPowerLoss), "is not told that the write may be acknowledged")
			for _, s := range r.Steps {
				forbid(s.Do == AcceptTornTail && s.If != PowerLoss && s.If != CopyCurrent, "may lose an acknowledged write")
				forbid(s.Do == GiveUpWrite && (s.If != PeerLost || c.Verdict != UnfinishedWrite), "could wait instead")
				forbid(s.Do == Bootstrap && s.If != NeverRan, "may forget its votes")
			}
		}
	}
}

// A step without a text would leave a gap in the advice.
func TestEveryStepHasText(t *testing.T) {
	if i := slices.Index(conditionTexts[Always+1:], ""); i >= 0 {
		t.Errorf("condition %d has no text", i+1)
	}
	for cause := range causes {
		for a := range actions {
			if text := (Case{Cause: cause}).Text(a); text == "" || strings.Contains(text, "{") {
				t.Errorf("cause %d, action %d: %q", cause, a, text)
			}
		}
	}
}

// A recovering node needs an operator only if the intact peers are fewer than its recovery quorum.
func TestRunningNode(t *testing.T) {
	for _, x := range []struct {
		members int
		status  Status
		want    []Action
	}{
		{3, Status{}, nil},
		{2, Status{Suspect: true, HealQuorum: 1}, []Action{Wait, UseOriginal}},
		{5, Status{Suspect: true, HealQuorum: 3, DamagedPeers: 1}, []Action{Wait, UseOriginal}},
		{5, Status{Suspect: true, HealQuorum: 3, DamagedPeers: 2}, []Action{Wait, UseOriginal, AcceptTornTail, Refound}},
		{5, Status{Suspect: true, HealQuorum: 3, DamagedPeers: 2, Verdict: "lost"}, []Action{Wait, UseOriginal, Refound}},
		{3, Status{Suspect: true, TornTail: true, Verdict: "unfinished"}, []Action{Wait, GiveUpWrite}},
		{3, Status{Suspect: true, TornTail: true, Verdict: "rebooted"}, []Action{Wait}},
		{3, Status{Suspect: true, Verdict: "unfinished"}, []Action{Wait, UseOriginal}},
		{3, Status{Suspect: true, TornTail: true, HealQuorum: 2}, []Action{Wait, RemoveMarker}},
	} {
		r := For(x.status.Case(example(Recovering, x.members).Situation))
		if !slices.EqualFunc(r.Steps, x.want, func(s Step, a Action) bool { return s.Do == a }) {
			t.Errorf("%+v: %s", x, r)
		}
	}
}

// TestDamagedJoiner checks that a node whose log is damaged before its addition is not only told to wait. The voters answer
// only members, so it would wait for ever. A member must never be told to start over.
func TestDamagedJoiner(t *testing.T) {
	c := example(Recovering, 3)
	c.Verdict = Damaged
	if r := For(c); r.Has(JoinAgain) {
		t.Errorf("a member is told: %v", r)
	}
	c.Node = 9
	if r := For(c); !r.Has(JoinAgain) {
		t.Errorf("a joining node is told: %v", r)
	}
}

// TestUnlistedNodeMayNeedNewID checks the advice for a node that has lost its data, and so cannot know of its removal. Under
// its old ID, it would wait to join for ever.
func TestUnlistedNodeMayNeedNewID(t *testing.T) {
	r := For(Case{Cause: Recovering, Verdict: Lost, Situation: Situation{Node: 4}})
	if !r.Has(JoinAgain) || !strings.Contains(r.String(), "ID that was never used") {
		t.Errorf("the advice is: %v", r)
	}
}
