package conform_test

// Mistake is a known bug in implementations of Paxos.
type Mistake int

// These are the mistakes that Toy can make.
const (
	None                Mistake = iota
	PromisesKept                // counts one round's promises in the next round (github.com/kr/paxos)
	AnyRoundsPromise            // counts a promise that belongs to another round
	AnswersCountedTwice         // counts a duplicate reply twice
	HalfIsEnough                // treats n/2 nodes as a majority
	AnyAnswerPromises           // counts a rejection as a promise
	OwnValueAlways              // ignores the votes that promises report
	LowestVote                  // proposes the reported vote with the lowest round
	CommonestVote               // proposes the value reported most often
	FirstVote                   // proposes the first value reported
	VoteNotReported             // omits the last vote from a promise
	VotesBelowPromise           // does not check an Accept against the promise
	PromiseGoesDown             // does not check a Prepare against the promise
	AcceptKeepsPromise          // does not raise the promise when it votes
	EqualRefused                // rejects an Accept for exactly the promised round
	TieWithoutNode              // compares rounds by counter only, ignoring the node
	PromiseForgotten            // does not persist the promise
	VoteForgotten               // does not persist the vote
	BallotReused                // does not persist the counter, so it reuses rounds after a restart
	ToldBeforeSync              // sends Promise and Accepted before they are durable
	PrepareBeforeSync           // sends Prepare before the round is durable, so the round may be reused
	RoundReadLate               // puts the round promised when the write completes into Accepted (Summerset)
	VotesOfAllRounds            // counts votes from different rounds together
	OneVoteChooses              // treats a value with a single vote as chosen
	ValueChangedInRound         // resends Accept with the client's newest value
	mistakes
)

var names = [mistakes]string{
	"none", "promises kept across rounds", "promise of any round counted", "answers counted twice",
	"half taken for a majority", "refusal taken for a promise",
	"own value always", "lowest vote", "commonest vote", "first vote", "vote not reported", "votes below the promise",
	"promise goes down",
	"accept keeps the promise", "equal round refused", "tie without node", "promise not written", "vote not written",
	"round used again",
	"told before sync", "prepare before sync", "round read when the write ends", "votes of all rounds counted together",
	"one vote chooses",
	"value changed within a round",
}

func (m Mistake) String() string { return names[m] }

// Mistakes returns every mistake except None.
func Mistakes() (all []Mistake) {
	for m := None + 1; m < mistakes; m++ {
		all = append(all, m)
	}
	return all
}
