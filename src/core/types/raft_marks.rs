//! Coverage marks of Raft. They are apart from the others because that enum is released.

marks! {
    /// A code path of Raft whose coverage is counted.
    #[non_exhaustive]
    RaftMark;
    PreVoteStarted => "raft: pre-vote started",
    PreVoteWithdrawn => "raft: pre-vote withdrawn, the leader is heard again",
    VoteRefusedForLog => "raft: vote or pre-vote refused to a stale log",
    VoteRefusedForLeader => "raft: vote or pre-vote refused while a leader is heard",
    VoteAlreadyCast => "raft: vote refused, it is cast already",
    TermEntered => "raft: term entered",
    ElectionWon => "raft: election won",
    ElectionLost => "raft: election lost",
    QuorumLost => "raft: leader steps down, it hears no quorum",
    StaleLeaderAnswered => "raft: leader of an old term told of the new one",
    AppendRejected => "raft: append rejected with a hint",
    AppendRepeated => "raft: append whose entries are all present",
    ConflictTruncated => "raft: log truncated at a conflict",
    WindowFull => "raft: appends wait for a follower's window",
    CatchUpRequested => "raft: follower told to fetch entries or a snapshot",
    OldTermNotCounted => "raft: quorum on an entry of an earlier term does not commit it",
    ReadWaitsForNoop => "raft: read waits for the leader's first commit",
    WinnerRepairs => "raft: election winner repairs a corrupt entry",
    AbsentEntryTruncated => "raft: election winner truncates an entry that no quorum held",
    MembershipInherited => "raft: leader inherits an uncommitted membership",
    NoopTruncated => "raft: no-op after a membership truncated",
    TermFromLog => "raft: term taken from a committed entry",
}
