/*
 * A model of vote recovery across membership changes, for spin. engine/paxos/recovery_quorum.go has the rules, and
 * 'make model' checks them.
 *
 * Paxos needs one thing from recovery: if a proposer has counted a quorum of promises or votes, every node of that quorum
 * still has its promise or vote whenever it takes part. The model therefore has one request, which leaves a mark on a node,
 * instead of ballots and values. Meanwhile a leader changes the members, and nodes lose their disks.
 *
 * Messages need no channels. A node may handle a request at any later time or never, and its reply stays in the requester's
 * tally for any time. The order of the replies does not affect a tally, so that covers delayed replies too. The proposer and
 * the leader are not nodes, so they know less than real ones.
 *
 * Not modelled: torn tails, quorums other than majorities, and the incarnations that heartbeats spread.
 *
 * Parameters: N nodes; the configurations C0 to C3 as bit sets, of which CHANGES follow the first; LOSSES lost disks among
 * the first LOSSY nodes (1 or 2); and WITHOUT, the rule to leave out:
 *
 *	1 to 4  the rules of recovery_quorum.go
 *	5       a tally drops the replies of an earlier incarnation
 *	6       a peer refuses an incarnation that is not new
 *	7       a recovering node does not count itself
 *	8       a recovering node does not reply
 *	9       the votes of all voters do not replace a recovery quorum, as they do after an unfinished write
 */

#define only(i)        (1 << (i))
#define has(set, i)    (((set) >> (i)) & 1)
#define size(set)      (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4) + has(set, 5))
#define members(c)     ((c) == 0 -> C0 : ((c) == 1 -> C1 : ((c) == 2 -> C2 : C3)))
#define quorum(set, c) (2 * size((set) & members(c)) > size(members(c)))
#define meets(set, c)  (2 * size((set) & members(c)) >= size(members(c)))
#define takesPart(i)   (!has(recovering, i) || WITHOUT == 8)

#define PROPOSER N
#define LEADER   (N + 1)
#define incarnation(at, of) numbers[LOSSY * (at) + (of)]

byte numbers[LOSSY * (N + 2)];
byte tally[N + 2];
byte known[N];      /* 2c if configuration c is in effect on the node, and 2c+1 if it has also voted for the next */
byte asked[LOSSY];  /* the configuration of a node's recovery attempt */
byte marked, recovering, losses;

byte chosen;        /* the newest chosen configuration */
mtype = { handOn, vote, inherit, done };
mtype phase = handOn;

bool started;       /* the proposer has sent its request */
byte config;        /* the configuration in which it counts */
byte counted;       /* the quorum that it has counted there, or 0 */

hidden byte k;

/* hear tells one node the incarnations that another knows. */
inline hear(at, from) {
	for (k : 0 .. LOSSY - 1) {
		if
		:: k != at && incarnation(from, k) > incarnation(at, k) ->
			incarnation(at, k) = incarnation(from, k);
			tally[at] = (WITHOUT == 5 -> tally[at] : tally[at] & ~only(k))
		:: else
		fi
	}
	skip
}

inline count(at, from) {
	hear(at, from);
	tally[at] = tally[at] | only(from)
}

inline raise(variable, value) {
	variable = (value > variable -> value : variable)
}

inline forget(at) {
	for (k : 0 .. LOSSY - 1) {
		incarnation(at, k) = 0
	}
	tally[at] = 0
}

inline beginAttempt(x) {
	incarnation(x, x)++;
	asked[x] = known[x] / 2;
	tally[x] = (WITHOUT == 7 -> only(x) : 0)
}

inline lose(x, remembered) {
	losses++;
	forget(x);
	known[x] = 2 * (remembered);
	marked = marked & ~only(x);
	recovering = recovering | only(x);
	beginAttempt(x)
}

inline replyToRecovery(x, y) {
	if
	:: incarnation(y, x) >= incarnation(x, x) && WITHOUT != 6 ->
		incarnation(x, x) = incarnation(y, x);
		beginAttempt(x)
	:: else ->
		raise(incarnation(y, x), incarnation(x, x));
		raise(known[x], known[y]);
		marked = marked | (has(marked, y) << x);
		count(x, y)
	fi
}

#if WITHOUT == 9
/* adoptFromAll ends a recovery with what all voters hold at one instant, unless one of them knows of a change. */
hidden byte peer;
inline adoptFromAll(x) {
	for (peer : 0 .. N - 1) {
		raise(incarnation(x, x), (peer == x -> 0 : incarnation(peer, x) + 1))
	}
	for (peer : 0 .. N - 1) {
		if
		:: has(members(asked[x]), peer) ->
			incarnation(peer, x) = incarnation(x, x);
			raise(known[x], known[peer]);
			marked = marked | (has(marked, peer) << x);
			hear(x, peer)
		:: else
		fi
	}
	tally[x] = 0;
	recovering = (known[x] == 2 * asked[x] -> recovering & ~only(x) : recovering)
}
#endif

/* Rule 9 must fail in the plainest case: disks are lost only after a write is complete, and another disk still has it. */
#define mayLose     (losses < LOSSES && (WITHOUT != 9 || counted && config == CHANGES && phase == done))
#define survives    (WITHOUT != 9 || (marked & counted) >> LOSSY)

#define asks(x, y)  (x != y && has(recovering, x) && has(members(asked[x]) | members((known[x] + 1) / 2), y) && !has(tally[x], y))
#define leaderAsks  (phase == handOn -> chosen + 1 : chosen)
#define outdated(x) (known[x] / 2 != asked[x] && WITHOUT != 1)
#define covered(x)  (known[x] <= 2 * asked[x] || meets(tally[x], asked[x] + 1) || WITHOUT == 2)
#define enough(x)   (quorum(tally[x], asked[x]) || size(members(asked[x])) == 2 && has(members(asked[x]), x) && meets(tally[x], asked[x]))

/* A node that has moved on to a later configuration has learned all slots of this one, and needs no mark. */
#define forgot(x) (has(counted, x) && takesPart(x) && !has(marked, x) && known[x] / 2 <= config)

proctype node(byte y) {
end:	do
	:: d_step { takesPart(y) && started && !counted && !has(tally[PROPOSER], y) ->
		marked = marked | only(y);
		count(PROPOSER, y)
	}
	:: d_step { takesPart(y) && phase != done && has(members(leaderAsks), y) && !has(tally[LEADER], y) ->
		if
		:: phase == handOn && WITHOUT != 3 -> hear(y, LEADER)
		:: phase == vote -> raise(known[y], 2 * chosen + 1)
		:: phase == inherit -> raise(known[y], 2 * chosen)
		:: else
		fi;
		count(LEADER, y)
	}
	:: d_step { takesPart(y) && asks(0, y) -> replyToRecovery(0, y) }
#if LOSSY == 2
	:: d_step { takesPart(y) && asks(1, y) -> replyToRecovery(1, y) }
#endif
	od
}

proctype disk(byte x) {
end:	do
	:: d_step { mayLose -> lose(x, 0) }
	:: d_step { mayLose -> lose(x, known[x] / 2) } /* a snapshot survives */
	:: d_step { has(recovering, x) && known[x] < 2 * chosen -> known[x] = 2 * (known[x] / 2 + 1) }
	:: d_step { has(recovering, x) && outdated(x) -> beginAttempt(x) }
	:: d_step { has(recovering, x) && !outdated(x) && enough(x) && covered(x) ->
		recovering = recovering & ~only(x);
		tally[x] = 0;
		asked[x] = 0
	}
#if WITHOUT == 9
	:: d_step { has(recovering, x) && known[x] == 2 * asked[x] -> adoptFromAll(x) }
#endif
	:: d_step { forgot(x) && survives -> assert(false) }
	od
}

proctype proposer() {
end:	do
	:: d_step { !started -> started = true }
	:: d_step { !counted && quorum(tally[PROPOSER], config) -> counted = tally[PROPOSER] & members(config) }
	:: d_step { config < chosen && (!started || counted || WITHOUT == 4) ->
		config++;
		counted = 0
	}
	od
}

proctype leader() {
end:	do
	:: d_step { phase != done && quorum(tally[LEADER], leaderAsks) ->
		tally[LEADER] = 0;
		if
		:: phase == handOn -> phase = vote
		:: phase == vote -> /* a new leader, which knows no incarnation, may take over */
			chosen++;
			forget(LEADER);
			phase = inherit
		:: phase == inherit -> phase = (chosen < CHANGES -> handOn : done)
		fi
	}
	od
}

init {
	byte i;
	atomic {
		phase = (CHANGES > 0 -> handOn : done);
		for (i : 0 .. N - 1) {
			run node(i)
		}
		for (i : 0 .. LOSSY - 1) {
			run disk(i)
		}
		run proposer();
		run leader()
	}
}
