-------------------------------- MODULE Raft --------------------------------
(* Raft as lib/raft does it, without time, reads and leadership transfer.

   There are no messages here. What a message of Raft says remains true, however late, often or seldom it arrives:
   "I stand for election with this log", "you have my vote", "these are the entries of my term", "I have them on my
   disk". So the model keeps these facts, and a node may act on any of them at any time.

   A log is a sequence of runs: the entries of one term, up to the index `last`. Term and index identify an entry,
   since a term has one leader, who only appends (ElectionSafety and LogMatching check this). Compaction removes only
   what is committed; here it removes nothing. *)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
  Node,       \* all members that ever take part
  Term,       \* 0 .. the highest term
  First,      \* the voters at the beginning
  Nobody

VARIABLES
  term, vote, role, log, commit,  \* of each node, in its memory
  sure,       \* of each node: term, vote and log that it has told others of, so that they were on its disk before
  bids,       \* who stands for election in which term, and with which log
  votes,      \* who has voted for whom in which term
  led,        \* of each term: its leaders (one at most), the log of the leader, and how much of it is committed
  acks,       \* of each term and node: up to where the node has the log of that leader on its disk
  confs       \* all configurations that a leader has ever put in its log

memory == <<term, vote, role, log, commit>>
facts == <<bids, votes, led, acks, confs>>
vars == <<memory, sure, facts>>

-----------------------------------------------------------------------------
\* Logs

Last(l) == IF l = <<>> THEN 0 ELSE l[Len(l)].last
LastTerm(l) == IF l = <<>> THEN 0 ELSE l[Len(l)].term

\* The log up to index i.
Cut(l, i) ==
  LET whole == Cardinality({r \in DOMAIN l : l[r].last < i})
  IN IF i = 0 THEN <<>> ELSE IF whole = Len(l) THEN l ELSE Append(SubSeq(l, 1, whole), [l[whole + 1] EXCEPT !.last = i])

Add(l, t, i) == IF l # <<>> /\ LastTerm(l) = t THEN [l EXCEPT ![Len(l)].last = i] ELSE Append(l, [term |-> t, last |-> i])
Holds(l, i, t) == i <= Last(l) /\ LastTerm(Cut(l, i)) = t
BeginsWith(l, part) == Cut(l, Last(part)) = part

\* What two logs have in common.
Common(a, b) == Cut(a, CHOOSE i \in 0 .. Last(a) : Cut(a, i) = Cut(b, i) /\ \A j \in i + 1 .. Last(a) : Cut(a, j) # Cut(b, j))

-----------------------------------------------------------------------------
\* Configurations: the latest one in the log is in force, committed or not. `old` is {} unless it is joint.

ConfOf(l) ==
  LET in == {c \in confs : Holds(l, c.index, c.term)}
  IN CHOOSE c \in in : \A d \in in : d.index <= c.index

Majority(of, some) == 2 * Cardinality(of \cap some) > Cardinality(of)
Quorum(conf, some) == Majority(conf.voters, some) /\ (conf.old = {} \/ Majority(conf.old, some))

\* A voter that has been removed may still campaign while its removal is not committed: only its log may be able to win.
MayCampaign(n) ==
  LET now == ConfOf(log[n])
      before == IF now.index > commit[n] THEN ConfOf(Cut(log[n], now.index - 1)) ELSE now
  IN n \in now.voters \cup now.old \cup before.voters \cup before.old

-----------------------------------------------------------------------------
\* Elections

\* Whatever a message of n relies on is on the disk of n before: term, vote, and the log up to `part`.
Promise(n, part) ==
  sure' = [sure EXCEPT ![n] = [term |-> term[n], vote |-> vote[n], log |-> IF BeginsWith(@.log, part) THEN @.log ELSE part]]

Campaign(n) ==
  /\ role[n] # "leader" /\ term[n] + 1 \in Term /\ MayCampaign(n)
  /\ term' = [term EXCEPT ![n] = @ + 1] /\ vote' = [vote EXCEPT ![n] = n] /\ role' = [role EXCEPT ![n] = "candidate"]
  /\ UNCHANGED <<log, commit, sure, facts>>

RequestVotes(n) ==
  /\ role[n] = "candidate"
  /\ bids' = bids \cup {[term |-> term[n], from |-> n, lastTerm |-> LastTerm(log[n]), last |-> Last(log[n])]}
  /\ Promise(n, <<>>)
  /\ UNCHANGED <<memory, votes, led, acks, confs>>

\* Once in a term, and only for a log that is as up to date as its own, and as what it had before its log was corrupted.
Grant(n, bid) ==
  /\ bid \in bids
  /\ bid.term > term[n] \/ (bid.term = term[n] /\ vote[n] \in {Nobody, bid.from})
  /\ \A l \in {log[n], sure[n].log} :
       bid.lastTerm > LastTerm(l) \/ (bid.lastTerm = LastTerm(l) /\ bid.last >= Last(l))
  /\ term' = [term EXCEPT ![n] = bid.term] /\ vote' = [vote EXCEPT ![n] = bid.from] /\ role' = [role EXCEPT ![n] = "follower"]
  /\ UNCHANGED <<log, commit, sure, facts>>

SendVote(n) ==
  /\ vote[n] \notin {Nobody, n}
  /\ votes' = votes \cup {[term |-> term[n], from |-> n, to |-> vote[n]]}
  /\ Promise(n, <<>>)
  /\ UNCHANGED <<memory, bids, led, acks, confs>>

Win(n) ==
  /\ role[n] = "candidate"
  /\ Quorum(ConfOf(log[n]), {n} \cup {v.from : v \in {w \in votes : w.term = term[n] /\ w.to = n}})
  /\ role' = [role EXCEPT ![n] = "leader"]
  /\ led' = [led EXCEPT ![term[n]] = [by |-> @.by \cup {n}, log |-> log[n], commit |-> commit[n]]]
  /\ Promise(n, <<>>)
  /\ UNCHANGED <<term, vote, log, commit, bids, votes, acks, confs>>

\* Learns of a later term, or gives up in its own.
Yield(n, t) ==
  /\ t >= term[n]
  /\ term' = [term EXCEPT ![n] = t] /\ vote' = [vote EXCEPT ![n] = IF t > term[n] THEN Nobody ELSE @]
  /\ role' = [role EXCEPT ![n] = "follower"]
  /\ UNCHANGED <<log, commit, sure, facts>>

-----------------------------------------------------------------------------
\* The log

Extend(n, i) ==
  /\ role[n] = "leader" /\ i > Last(log[n])
  /\ log' = [log EXCEPT ![n] = Add(@, term[n], i)]
  /\ led' = [led EXCEPT ![term[n]].log = log'[n]]

Propose(n, i) == Extend(n, i) /\ UNCHANGED <<term, vote, role, commit, sure, bids, votes, acks, confs>>

\* A change of voters goes through a joint configuration, and one step at a time: the leader has committed an entry of its
\* term and the configuration before.
Reconfigure(n, voters) ==
  LET now == ConfOf(log[n])
      old == IF now.old = {} /\ voters # now.voters THEN now.voters ELSE {}
  IN /\ Holds(log[n], commit[n], term[n]) /\ now.index <= commit[n]
     /\ now.old # {} => voters = now.voters
     /\ Extend(n, Last(log[n]) + 1)
     /\ confs' = confs \cup {[term |-> term[n], index |-> Last(log[n]) + 1, voters |-> voters, old |-> old]}
     /\ UNCHANGED <<term, vote, role, commit, sure, bids, votes, acks>>

\* Takes the entries after `prev` up to `last` from the leader of term t, if the logs agree at `prev`. Only a conflict
\* truncates the log.
Follow(n, t, prev, last) ==
  LET new == Cut(led[t].log, last)
      kept == BeginsWith(log[n], new)
  IN /\ t > term[n] \/ (t = term[n] /\ role[n] # "leader")
     /\ led[t].by # {} /\ prev <= last /\ last <= Last(led[t].log)
     /\ Holds(log[n], prev, LastTerm(Cut(led[t].log, prev)))
     /\ term' = [term EXCEPT ![n] = t] /\ vote' = [vote EXCEPT ![n] = IF t > term[n] THEN Nobody ELSE @]
     /\ role' = [role EXCEPT ![n] = "follower"]
     /\ log' = [log EXCEPT ![n] = IF kept THEN @ ELSE new]
     \* After corruption, n may get back a part of what it was sure of.
     /\ sure' = IF kept \/ BeginsWith(sure[n].log, new) THEN sure ELSE [sure EXCEPT ![n].log = Common(@, new)]
     /\ UNCHANGED <<commit, facts>>

Acknowledge(n, i) ==
  /\ role[n] = "follower" /\ i <= Last(log[n]) /\ Cut(log[n], i) = Cut(led[term[n]].log, i)
  /\ acks' = [acks EXCEPT ![term[n]][n] = IF i > @ THEN i ELSE @]
  /\ Promise(n, Cut(log[n], i))
  /\ UNCHANGED <<memory, bids, votes, led, confs>>

\* A leader counts replicas only for an entry of its own term. All earlier entries are committed with it.
Commit(n, i) ==
  LET others == {m \in Node \ {n} : acks[term[n]][m] >= i}
      needsSelf == ~Quorum(ConfOf(log[n]), others)
  IN /\ role[n] = "leader" /\ i > commit[n] /\ Holds(log[n], i, term[n])
     /\ Quorum(ConfOf(log[n]), others \cup {n})
     /\ commit' = [commit EXCEPT ![n] = i]
     /\ led' = [led EXCEPT ![term[n]].commit = i]
     /\ Promise(n, IF needsSelf THEN Cut(log[n], i) ELSE <<>>)
     /\ UNCHANGED <<term, vote, role, log, bids, votes, acks, confs>>

LearnCommit(n, i) ==
  /\ role[n] = "follower" /\ i > commit[n] /\ i <= led[term[n]].commit
  /\ i <= Last(log[n]) /\ Cut(log[n], i) = Cut(led[term[n]].log, i)
  /\ commit' = [commit EXCEPT ![n] = i]
  /\ UNCHANGED <<term, vote, role, log, sure, facts>>

\* A snapshot of the leader of term t replaces a log that does not have all its entries.
Install(n, t, i) ==
  LET new == Cut(led[t].log, i)
  IN /\ role[n] = "follower" /\ i > commit[n] /\ i <= led[t].commit /\ t <= term[n]
     /\ log' = [log EXCEPT ![n] = IF BeginsWith(@, new) THEN @ ELSE new]
     /\ commit' = [commit EXCEPT ![n] = i]
     /\ sure' = [sure EXCEPT ![n].log = IF BeginsWith(@, new) THEN @ ELSE new]
     /\ UNCHANGED <<term, vote, role, facts>>

\* After a restart a node has what it was sure of, and perhaps more. Every log is a part of the log of some leader.
Restart(n, t, v, of, last, c) ==
  LET kept == Cut(led[of].log, last)
  IN /\ sure[n].term <= t /\ t <= term[n]
     /\ t = sure[n].term /\ sure[n].vote # Nobody => v = sure[n].vote
     /\ last <= Last(led[of].log) /\ BeginsWith(kept, sure[n].log) /\ LastTerm(kept) <= t
     /\ c <= commit[n] /\ c <= last /\ Cut(kept, c) = Cut(log[n], c)
     /\ term' = [term EXCEPT ![n] = t] /\ vote' = [vote EXCEPT ![n] = v] /\ role' = [role EXCEPT ![n] = "follower"]
     /\ log' = [log EXCEPT ![n] = kept] /\ commit' = [commit EXCEPT ![n] = c]
     /\ sure' = [sure EXCEPT ![n] = [term |-> t, vote |-> v, log |-> kept]]
     /\ UNCHANGED facts

\* The log has lost entries that n was sure of. Others rely on them, so it votes as before. It does not campaign until it has
\* them again, which only a trace can tell.
RestartCorrupt(n, t, v, of, last, c) ==
  LET kept == Cut(led[of].log, last)
  IN /\ sure[n].term <= t /\ t <= term[n]
     /\ t = sure[n].term /\ sure[n].vote # Nobody => v = sure[n].vote
     /\ last <= Last(led[of].log) /\ LastTerm(kept) <= t /\ c <= commit[n] /\ c <= last /\ Cut(kept, c) = Cut(log[n], c)
     /\ term' = [term EXCEPT ![n] = t] /\ vote' = [vote EXCEPT ![n] = v] /\ role' = [role EXCEPT ![n] = "follower"]
     /\ log' = [log EXCEPT ![n] = kept] /\ commit' = [commit EXCEPT ![n] = c]
     /\ sure' = [sure EXCEPT ![n].term = t, ![n].vote = v]
     /\ UNCHANGED facts

-----------------------------------------------------------------------------
Init ==
  /\ term = [n \in Node |-> 0] /\ vote = [n \in Node |-> Nobody] /\ role = [n \in Node |-> "follower"]
  /\ log = [n \in Node |-> <<>>] /\ commit = [n \in Node |-> 0]
  /\ sure = [n \in Node |-> [term |-> 0, vote |-> Nobody, log |-> <<>>]]
  /\ bids = {} /\ votes = {}
  /\ led = [t \in Term |-> [by |-> {}, log |-> <<>>, commit |-> 0]]
  /\ acks = [t \in Term |-> [n \in Node |-> 0]]
  /\ confs = {[term |-> 0, index |-> 0, voters |-> First, old |-> {}]}

Steps == \E n \in Node :
  \/ Campaign(n) \/ RequestVotes(n) \/ SendVote(n) \/ Win(n)
  \/ \E bid \in bids : Grant(n, bid)
  \/ \E m \in Node : Yield(n, term[m])
  \/ Propose(n, Last(log[n]) + 1)
  \/ \E voters \in SUBSET Node \ {{}} : Reconfigure(n, voters)
  \/ \E t \in Term : \E last \in 0 .. Last(led[t].log) : \E prev \in 0 .. last : Follow(n, t, prev, last)
  \/ \E i \in 1 .. Last(log[n]) : Acknowledge(n, i) \/ Commit(n, i) \/ LearnCommit(n, i)
  \/ \E t \in Term : \E i \in 1 .. led[t].commit : Install(n, t, i)

Restarts == \E n \in Node :
  \E t \in sure[n].term .. term[n], of \in Term, c \in {0, commit[n]} :
    \E v \in {IF t = sure[n].term THEN sure[n].vote ELSE Nobody, IF t = term[n] THEN vote[n] ELSE Nobody},
       last \in 0 .. Last(led[of].log) : Restart(n, t, v, of, last, c)

Next == Steps \/ Restarts
Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
\* Safety (figure 3 of the paper)

ElectionSafety == \A t \in Term : Cardinality(led[t].by) <= 1

LogMatching == \A a, b \in Node : \A r \in DOMAIN log[a] :
  LET run == log[a][r] IN Holds(log[b], run.last, run.term) => Cut(log[b], run.last) = Cut(log[a], run.last)

LeaderCompleteness == \A t, u \in Term : t < u /\ led[u].by # {} => BeginsWith(led[u].log, Cut(led[t].log, led[t].commit))

StateMachineSafety == \A a, b \in Node : commit[a] <= commit[b] => Cut(log[a], commit[a]) = Cut(log[b], commit[a])
=============================================================================
