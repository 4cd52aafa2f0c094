------------------------------ MODULE RaftTrace ------------------------------
(* Checks that a run of lib/raft is a behaviour of Raft.tla. The file trace.ndjson is written by `stretto sim --steps`
   and described in docs/internals/core-steps.md.

   Each line has the state of one node. Where the state of that node differs in the model, steps of the model must lead
   to that of the line. Then the line is read, with the fact that its message carries. *)
EXTENDS Raft, Json, TLC

VARIABLES
  at,       \* the next line
  pending   \* of each node: the line of its last received message while the effect of that is not known; else 0

Lines == TLCEval(ndJsonDeserialize("trace.ndjson"))

Set(list) == {list[i] : i \in DOMAIN list}
RoleOf(name) == CASE name = "StateLeader" -> "leader" [] name = "StateCandidate" -> "candidate" [] OTHER -> "follower"

Agrees(n, line) ==
  /\ term[n] = line.state.term /\ vote[n] = line.state.vote /\ commit[n] = line.state.commit
  /\ role[n] = RoleOf(line.role) /\ Last(log[n]) = line.log
  /\ LET conf == ConfOf(log[n]) IN conf.voters = Set(line.conf[1]) /\ conf.old = Set(line.conf[2])

\* What others rely on is on the disk of n, unless it has been corrupted there.
Written(n, line) ==
  LET new == sure'[n]
  IN /\ line.intact => Last(new.log) <= line.disk.log
     /\ new # sure[n] => new.term = line.disk.term /\ new.vote = line.disk.vote

-----------------------------------------------------------------------------
\* Entries that n has received are in its log before its next line, or it had to refuse them.
Received(n) ==
  LET m == Lines[pending[n]].msg
  IN /\ pending' = [pending EXCEPT ![n] = 0] /\ at' = at
     /\ IF m.term < term[n] THEN UNCHANGED vars
        ELSE IF Holds(log[n], m.index, m.logTerm) THEN Follow(n, m.term, m.index, m.index + m.entries)
        ELSE Yield(n, m.term)

\* One step of the model towards the state of the line.
Explained(n, line) ==
  /\ UNCHANGED <<at, pending>>
  /\ \/ line.state.vote = n /\ line.state.term = term[n] + 1 /\ line.intact /\ Campaign(n)
     \/ \E bid \in bids : bid.term = line.state.term /\ bid.from = line.state.vote /\ Grant(n, bid)
     \/ (line.state.term > term[n] \/ RoleOf(line.role) # role[n]) /\ Yield(n, line.state.term)
     \/ line.role = "StateLeader" /\ Win(n)
     \/ line.name = "Replicate" /\ Propose(n, line.log)
     \/ line.name = "ChangeConf" /\ Reconfigure(n, Set(line.conf[1]))
     \/ Commit(n, line.state.commit) /\ Written(n, line)
     \/ LearnCommit(n, line.state.commit)

-----------------------------------------------------------------------------
\* What a message says is true when it is sent.
Sent(n, m) ==
  CASE m.type = "MsgVote" ->
         m.term = term[n] /\ m.index = Last(log[n]) /\ m.logTerm = LastTerm(log[n]) /\ RequestVotes(n)
    [] m.type = "MsgVoteResp" /\ ~m.reject -> m.term = term[n] /\ m.to = vote[n] /\ SendVote(n)
    [] m.type = "MsgApp" ->
         /\ role[n] = "leader" /\ m.term = term[n] /\ m.commit = commit[n]
         /\ Holds(log[n], m.index, m.logTerm) /\ m.index + m.entries <= Last(log[n])
         /\ UNCHANGED vars
    [] m.type = "MsgAppResp" /\ ~m.reject /\ m.index > 0 -> m.term = term[n] /\ m.to \in led[term[n]].by /\ Acknowledge(n, m.index)
    [] m.type = "MsgSnap" ->
         role[n] = "leader" /\ m.term = term[n] /\ m.index <= commit[n] /\ Holds(log[n], m.index, m.logTerm) /\ UNCHANGED vars
    [] OTHER -> UNCHANGED vars

Read(n, line) ==
  /\ at' = at + 1
  /\ IF "msg" \notin DOMAIN line THEN UNCHANGED <<vars, pending>>
     ELSE IF line.msg.from = n THEN Sent(n, line.msg) /\ Written(n, line) /\ UNCHANGED pending
     ELSE UNCHANGED vars /\ pending' = [pending EXCEPT ![n] = at]

\* A run of a node begins.
Begun(n, line) ==
  LET s == line.state
  IN IF s.commit > commit[n] THEN UNCHANGED <<at, pending>> /\ \E t \in Term : Install(n, t, s.commit)
     ELSE /\ at' = at + 1 /\ pending' = [pending EXCEPT ![n] = 0]
          /\ \E of \in Term :
               IF line.intact THEN Restart(n, s.term, s.vote, of, line.log, s.commit)
               ELSE RestartCorrupt(n, s.term, s.vote, of, line.log, s.commit)

TraceInit == Init /\ at = 1 /\ pending = [n \in Node |-> 0]

TraceNext ==
  /\ at <= Len(Lines)
  /\ LET line == Lines[at]
         n == line.nid
     IN IF line.name = "InitState" THEN Begun(n, line)
        ELSE IF pending[n] # 0 /\ Lines[pending[n]].msg.type = "MsgApp" THEN Received(n)
        ELSE IF Agrees(n, line) THEN Read(n, line)
        ELSE Explained(n, line)

TraceSpec == TraceInit /\ [][TraceNext]_<<vars, at, pending>>

-----------------------------------------------------------------------------
\* TLC evaluates this for each state. The furthest one tells why a run is rejected.
Progress ==
  IF at <= TLCGet(1) THEN TRUE
  ELSE TLCSet(1, at) /\ TLCSet(2, [n \in Node |-> <<role[n], term[n], vote[n], log[n], commit[n]>>])
ASSUME TLCSet(1, 0)

\* What breaks a rule remains visible in `led`, so it is enough to look after elections and restarts, and at the end.
Safe ==
  at > 1 /\ (at > Len(Lines) \/ Lines[at - 1].name \in {"BecomeLeader", "BecomeFollower", "InitState"}) =>
    ElectionSafety /\ LogMatching /\ LeaderCompleteness /\ StateMachineSafety

Accepted ==
  \/ TLCGet(1) > Len(Lines)
  \/ /\ PrintT(<<"No step of the model leads to this line:", Lines[TLCGet(1)]>>)
     /\ PrintT(<<"Role, term, vote, log and commit index of each node before it:", TLCGet(2)>>)
     /\ FALSE
=============================================================================
