//! Planted bugs, by name: each a line or two that shipped in a real system, re-injected to measure the simulator.
//!
//! Without the `mutants` feature nothing of it is compiled: [`Mutants::planted`] is constantly false and no name is in the
//! binary. With it, at most one mutant is selected at run time; none selected changes nothing.

/// A bug that can be planted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// Entries count as persisted when their write is issued, not when it is done.
    AckBeforeSync,
    /// Votes are answered before the hard state that holds them is durable.
    VoteBeforeSync,
    /// A late or doubled append cuts entries already held.
    DuplicateAppendTruncates,
    /// A consumer sees appended batches that are not committed.
    FetchPastWatermark,
    /// A new leader starts with an empty producer table.
    ProducersForgotten,
    /// Only the last batch of a producer is remembered; five are in flight.
    SmallDedupWindow,
    /// A wiped broker takes a charter that lists its number for its own, whatever disk it lists.
    WipedKeepsIdentity,
    /// A broker whose damaged journal lost votes or acknowledgements goes on, empty, under the same replica id.
    SuspendedKeepsIdentity,
    /// The hard state is written without the vote.
    VoteForgotten,
    /// The end of a write counts for entries that replaced the written ones meanwhile.
    PersistedIgnoresTerm,
    /// A journal file is released although a group still needs it.
    RecycleEarly,
    /// The base of a journal file leaves out votes, whose only copy stands in files about to be reused.
    VoteRecycled,
    /// No spare journal files are kept for a start on a full disk.
    SparesNotKept,
    /// A start on a full disk waits for room, whatever is kept for it.
    FullStartWaits,
    /// What a full disk refused is not asked for again.
    FullNeverRetried,
    /// The record of how far the journal was opened goes into a new file each time.
    WordWantsRoom,
    /// Entries that were rewritten at the end of the journal cut newer ones at recovery.
    RewriteTruncates,
    /// A sole voter sends messages in a term that is not durable yet.
    SoleVoterSendsEarly,
    /// A torn last block of which a part survived counts as damage.
    SubsetTornIsCorrupt,
    /// A failed write or sync is reported as success.
    SyncErrorIgnored,
    /// Damage in the middle of the journal counts as its end.
    CorruptIsTorn,
    /// A batch is taken whatever acknowledgements are asked for.
    AnyAcksTaken,
    /// What was read of a file is served without a look at its checksums.
    DamageServed,
    /// A leader whose connections have closed is waited for as long as one that is silent.
    LostLeaderAwaited,
    /// The base offset is stamped from applied state when a batch is proposed.
    StampFromApplied,
    /// A broker that believes to be the leader tells the end of a partition, without asking the group.
    LatestGoesBack,
    /// A leader calls an offset out of range before its own term has begun.
    RangeErrorBeforeBarrier,
    /// A batch that was sent twice is answered with offset 0.
    WrongZeroOffset,
    /// A fetch from inside a batch begins at the next one.
    FetchSkipsMidBatch,
    /// The producer table of a deleted topic is found again by the next topic of its name.
    NameNotId,
    /// Ids are minted from the same place again after a restart.
    BootSeedReused,
    /// A leader applies what is appended and not committed.
    ApplyPastCommit,
    /// A duplicate is acknowledged although too few replicas hold the original.
    DuplicateSkipsMinIsr,
    /// The producer table learns of a batch when it is proposed.
    ProducersEarly,
    /// A batch is accepted although the one before it is missing.
    SequenceGapAccepted,
    /// A batch behind one that is to be sent again is called out of order.
    RefusalsForgotten,
    /// No bug: every message to another broker is sent twice.
    SaidTwice,
    /// No bug: checkpoints come as often as they can.
    CheckpointsAllTheTime,
    /// An older snapshot is installed over newer state.
    SnapshotRegress,
    /// A checkpoint is marked before what it names is synced.
    CheckpointAhead,
    /// The first thing of the next block of the journal counts as durable with this one.
    NextBlockCounts,
    /// A replica that restarts uses the configuration of its checkpoint, whatever was committed since.
    ChangesNotReplayed,
    /// The leader epochs of a checkpoint are not taken up again.
    EpochsForgotten,
    /// The time of a group is not part of its checkpoint.
    GroupTimeUnsaved,
    /// Index files of sealed segments are not synced with a checkpoint.
    IndexUnsynced,
    /// A failed write or sync of a segment is taken for done.
    LogErrorIgnored,
    /// Recovery believes what the page cache holds: the journal is not synced before it is read.
    RecoveryNoSync,
    /// Files that a copy finds here already are named by its mark without a sync.
    KeptUnsynced,
    /// An idle journal is never sealed.
    NeverSealed,
    /// Files that were pinned for a follower are kept for ever.
    LeaseNeverEnds,
    /// A fetch that waits for a group is not woken when the group applies more.
    FetchesNotWoken,
    /// The memory of an answer to Fetch counts for ever, and the fetches behind it wait as long.
    FetchBudgetLeaks,
    /// Producers that are held back are never let go on.
    HeldForEver,
    /// A client is not woken when the time has come to try a broker again.
    BackoffForgotten,
    /// A read of a partition that is deleted meanwhile is never answered.
    DroppedReadsForgotten,
    /// A produce that waits for more replicas is looked at once.
    BelowMinIsrForgotten,
    /// Producer ids that were asked for and did not come are not asked for again.
    IdsAskedOnce,
    /// Reads that wait for a heartbeat round are not answered when their leader is deposed.
    DeposedReadsDropped,
    /// A broker that is asked to stop ends at once, whatever it leads.
    StopKeepsLeading,
    /// A broker that is asked to stop waits until time is up, though it leads nothing.
    StopLingers,
    /// Leadership is never given back to where it belongs.
    NeverHome,
    /// A replica believes late that it is as far as its leader.
    LevelLate,
    /// Who makes a topic says what it is for before every broker knows of such kinds.
    KindUngated,
    /// Checkpoints are written in the newest format that the broker knows, whatever level is in force.
    FormatUngated,
    /// Envelopes are written in the newest format that the broker knows, whatever level is in force.
    EnvelopeUngated,
    /// Followers of quiescent groups do not notice that the broker of their leaders is silent.
    QuiescentNeverWake,
    /// The common heartbeat of a broker counts for every group whose leader it was last, listed or not.
    HeartbeatCountsForAll,
    /// Whatever a broker says is a heartbeat of the quiescent groups that it listed last.
    AnyWordIsList,
    /// A group becomes quiescent whatever its followers lack, and is still to be committed.
    QuiescentUncommitted,
    /// What a broker does not know, of its formation record or of an entry, is passed over.
    FieldDropped,
    /// The first heartbeat of a leader is enough for a broker to be level with it.
    ReadyEarly,
    /// A broker that asks for nothing else does not ask to be woken, either.
    NoWakeWhenIdle,
    /// A leader with nothing new sends no heartbeats.
    IdleLeadersSilent,
    /// A sealed journal is sealed again and again.
    SealsAgain,
    /// A CreateTopics request is answered only when its time is up.
    CreateWaitsOut,
    /// A fetch that finds nothing is answered at once.
    FetchDoesNotWait,
    /// A broker that waits for a cluster sends nothing for a while.
    FormsLate,
    /// The tombstones of deleted topics are not part of a checkpoint of the metadata.
    TombstonesUnsaved,
    /// Segments are not scrubbed: damage is found only when a client reads it.
    ScrubIdle,
    /// That damage hit all groups is never taken back.
    SuspendedForEver,
    /// The scrub stands still for ever, and says that it is not done.
    ScrubStalls,
    /// The scrub ends with the first segment of a group.
    ScrubOnce,
    /// A base does not list the damaged blocks of the files that stay.
    DamageForgotten,
    /// A vote counts in whatever term it arrives.
    LateVoteCounts,
    /// Entries of a former leader count in whatever term they arrive.
    LateAppendCounts,
    /// A pledge counts without being the answer to a live question.
    StalePledge,
    /// Any producer that is older than a topic may begin in mid-sequence there.
    BeginsByAge,
    /// A replica that restarts forgets which producers may continue in mid-sequence from the former topic.
    FloorLostAtRestart,
    /// Timestamps of records are whatever their producers say.
    TimestampsUnjudged,
    /// Journal files that are free at a start are never used again, nor removed.
    FreeFilesUnused,
    /// A journal that grew under load gives nothing back afterwards.
    JournalNeverRests,
    /// A segment that is sealed keeps what was allocated ahead of need.
    SealedKeepsRoom,
    /// A segment file is a whole step long from the beginning.
    RoomInSteps,
    /// What a start finds of segments that is longer than need stays so.
    StartKeepsRoom,
    /// Fetch tells the high watermark where the log begins, and the other way round.
    WatermarkSwapped,
    /// Fetch tells the beginning of the log as the last stable offset.
    StableOffsetStale,
    /// A broker goes on naming the first leader of a partition that it heard of.
    FirstLeaderForEver,
    /// Produce tells that the log begins behind what it took.
    BeginsBehind,
    /// The end of a partition is told with leader epoch 0, whatever the epoch is.
    EndsInEpochZero,
    /// A leader that has just heard of a newer term tells others that it leads in that one.
    TellsNewestTerm,
    /// The file of a replaced formation record stays.
    OldWordsKept,
    /// A broker of another cluster is listened to.
    AnyClusterHeard,
    /// A broker starts with another list of voters than its cluster was formed of.
    AnyListTaken,
    /// The next epoch of a producer may begin at any sequence.
    EpochBeginsAnywhere,
    /// What follows sequence 2^31-1 is never right.
    WrapAsGap,
    /// A duplicate older than the batches remembered is appended again.
    OldDuplicateTaken,
    /// A batch is compared with the newest of its producer only.
    NewestOnly,
    /// The producer that was used last is the one that makes room.
    ForgetsNewest,
    /// A checkpoint leaves out which producers were forgotten.
    ForgottenUnsaved,
    /// Producers are remembered however long they are silent.
    NeverExpires,
    /// Producers are forgotten after half their time.
    ExpiresSoon,
    /// A producer that has an id is given that again, in the epoch it had at first.
    IdGivenAgain,
    /// DescribeCluster names the broker that answers as the controller.
    ControllerIsMe,
    /// Every leader epoch is said to end where the log does.
    EpochsEndAtEnd,
    /// The largest timestamp is looked for only in the batch that had it before records were deleted.
    DeletedTimeMisleads,
    /// CreateTopics tells the default settings, whatever was asked for.
    SettingsForgotten,
    /// DescribeConfigs calls every setting a default.
    SettingsCalledDefault,
    /// A connection that had too much unanswered is never read from again.
    FullStaysMuted,
    /// A fetch that wants more than one byte waits until its time is up, however much there is.
    NeverEnough,
    /// AddRaftVoter is answered only when its time is up.
    AdmissionWaitsOut,
    /// A leader tells other brokers that it leads when it is elected, and never again.
    LeadsToldOnce,
    /// Metadata lists replicas by number: the preferred leader is not the first.
    PreferredUntold,
    /// DescribeQuorum tells of each member that it has all that is committed.
    MembersNeverBehind,
    /// A fetch gives all that is in memory, however little was asked for.
    MoreThanAsked,
    /// A file counts as damaged after another took its place.
    HealedStaysDamaged,
    /// Batches stay in memory after they are written.
    TailNeverEvicted,
    /// A topic gets the default number of replicas, however few brokers there are.
    AlwaysThreeReplicas,
    /// A commit is taken from any member, whatever generation it knows.
    CommitAnyGeneration,
    /// A commit is judged when it is proposed, and not again when it is applied.
    JudgedWhenProposed,
    /// A commit is answered when it is proposed.
    CommitAckedEarly,
    /// A new coordinator tells positions before its own term has begun.
    ServeBeforeLoaded,
    /// A coordinator that was deposed tells positions from its old state.
    StaleCoordinatorRead,
    /// The number of a generation is told before it is durable.
    GenerationInMemory,
    /// Changes of groups that did not enter the log are waited for.
    LostFlightForgotten,
    /// A static member that is back hears of its new id before that is durable.
    MemberSwapUnsaved,
    /// A member whose connection closed before it heard its id stays.
    GhostJoins,
    /// A generation waits for consumers that were only given an id.
    PendingBlocks,
    /// A member that never asks for its assignment is waited for.
    NoSyncDeadline,
    /// Sessions end while a broker stands still.
    PauseExpiresAll,
    /// What a member waits for is not answered when it is removed.
    TicketDropped,
    /// Positions in a topic that was deleted are found in the next of its name.
    OffsetsOutliveTopic,
    /// The topic of positions gets as many replicas as there are brokers when it is first asked for.
    OffsetsTopicThin,
    /// Members that only commit are taken for silent.
    SessionNotRearmedByCommit,
    /// A static member that does not join in time is removed, however long its session.
    StaticRemovedAtDeadline,
    /// A leader that joins again, as topics have changed, is told of the generation there is.
    LeaderRejoinIgnored,
    /// All members are told who is in the group.
    FollowerGetsMembers,
    /// Positions are forgotten although their group has members.
    ExpireWhileRebalancing,
    /// Positions are as old as the latest stamp says, however wrong the clock was that made it.
    DueByGroupTimeAlone,
    /// Each replica lets go of old records by its own clock.
    LocalLogStart,
    /// Tombstones go with the first compaction after the one that met them.
    TombstoneEarly,
    /// A leader counts for how long tombstones stay from when its own log is compacted.
    TombstoneUncoordinated,
    /// A replica that is given the files of another still says how far its own were compacted.
    LentLevelForgotten,
    /// Nobody tells the leader how far its log is compacted.
    LevelNeverReported,
    /// Whenever logs are compacted further, the time for which all tombstones stay begins anew.
    HorizonRestarts,
    /// Followers are given what took the place of a segment meanwhile.
    LendCurrentFiles,
    /// A segment that holds the same offsets as another's passes for the same.
    KeptByRange,
    /// A reader takes what compaction left out for damage.
    GapIsDamage,
    /// A batch stays whole while one of its records does.
    KeptWhole,
    /// Compaction tells keys apart by a hash of eight bits.
    ShortHash,
    /// Compacted segments are believed to be durable before they are.
    CompactedUnsynced,
    /// A log starts where its first segment does once that is compacted.
    CleanedBeyond,
    /// A leader that says which batches begin a segment counts only what is applied.
    RollByAppliedSize,
    /// Each replica begins segments by its own configuration.
    RollByOwnSize,
    /// A commit is judged for one group and counts for another.
    CommitNotBoundToGroup,
    /// What an attempt that has ended still says counts for the next.
    AttemptNotChecked,
    /// Records are put in another order than they stand in the log.
    PutReordered,
    /// Before others get its partitions, a sink has the group told what it has put and not made durable.
    RevokeWithoutFlush,
    /// Upstream may forget what is in the log before its position is durable.
    ConfirmOnSettled,
    /// Upstream is told only of records with an offset that has to be remembered.
    QueueNeverTold,
    /// A record that is dropped on its way holds up the position.
    DroppedNeverSettles,
    /// A source may send as much as it has.
    CreditIgnored,
    /// A topic that was made again passes for the one before.
    TopicByName,
    /// A position that several records share counts once the first of them is in the log.
    TieSplit,
    /// A sink whose group has no position begins at the end.
    ResetToLatest,
    /// A record that was refused counts as done before its dead letter is in the log.
    DeadLetterUnacked,
    /// A configuration is shown as it was written.
    SecretShown,
    /// A secret that is written back as it was shown is taken at its word.
    MaskWritten,
    /// The position of a source counts once its records are sent.
    SourceOffsetAhead,
    /// A connector that failed is started again at once.
    NoBackoff,
    /// The position of a sink counts once it has taken records over, durable or not.
    SinkOffsetAhead,
    /// A partition that moves is given to another before its owner has let it go.
    StaleOwner,
    /// Who asks where a group stands is not told what it committed just before.
    FetchOvertakesCommit,
    /// No bug: new groups wait twice as long for more members.
    WaitsTwice,
}

/// The switchboard: which mutant is planted in this broker, if any.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Mutants {
    #[cfg(feature = "mutants")]
    selected: Option<Mutant>,
}

impl Mutants {
    /// No bug.
    pub const NONE: Self = Self {
        #[cfg(feature = "mutants")]
        selected: None,
    };

    /// Whether this bug is planted here. Constantly false in a normal build.
    #[inline]
    pub fn planted(self, mutant: Mutant) -> bool {
        #[cfg(feature = "mutants")]
        {
            self.selected == Some(mutant)
        }
        #[cfg(not(feature = "mutants"))]
        {
            let _ = mutant;
            false
        }
    }
}

#[cfg(feature = "mutants")]
mod registry {
    use super::{Mutant, Mutants};

    /// Every mutant with its name, where such a bug was first seen, and what it does in a sentence.
    pub const REGISTRY: &[(Mutant, &str, &str)] = &[
        (Mutant::AckBeforeSync, "ack-before-sync", "entries count as persisted before their write is done"),
        (Mutant::VoteBeforeSync, "vote-before-sync", "a vote is answered before it is durable"),
        (Mutant::DuplicateAppendTruncates, "duplicate-append-truncates", "a late append cuts entries already held"),
        (Mutant::FetchPastWatermark, "fetch-past-watermark", "a consumer sees appended, uncommitted batches"),
        (Mutant::ProducersForgotten, "producers-forgotten", "a new leader starts with an empty producer table"),
        (Mutant::SmallDedupWindow, "small-dedup-window", "only the last batch of a producer is remembered"),
        (Mutant::WipedKeepsIdentity, "wiped-keeps-identity", "a wiped broker rejoins as the voter it was"),
        (
            Mutant::SuspendedKeepsIdentity,
            "suspended-keeps-identity",
            "a broker with a damaged journal goes on as the replica it was",
        ),
        (Mutant::VoteForgotten, "vote-forgotten", "a hard state is written without its vote"),
        (Mutant::PersistedIgnoresTerm, "persisted-ignores-term", "a finished write counts for what replaced it"),
        (Mutant::RecycleEarly, "recycle-early", "a journal file is reused while a group needs it"),
        (Mutant::VoteRecycled, "vote-recycled", "a base leaves out votes"),
        (Mutant::SparesNotKept, "spares-not-kept", "no journal files are kept for a start on a full disk"),
        (Mutant::FullStartWaits, "full-start-waits", "a start on a full disk waits for room"),
        (Mutant::FullNeverRetried, "full-never-retried", "what a full disk refused is not asked for again"),
        (Mutant::WordWantsRoom, "word-wants-room", "each word beside the charter goes into a new file"),
        (Mutant::RewriteTruncates, "rewrite-truncates", "rewritten entries cut newer ones at recovery"),
        (Mutant::SoleVoterSendsEarly, "sole-voter-sends-early", "a sole voter speaks before its term is durable"),
        (Mutant::SubsetTornIsCorrupt, "subset-torn-is-corrupt", "a torn block of which a part survived is corrupt"),
        (Mutant::SyncErrorIgnored, "sync-error-ignored", "a failed sync is reported as success"),
        (Mutant::CorruptIsTorn, "corrupt-is-torn", "damage in mid-journal counts as its end"),
        (Mutant::StampFromApplied, "stamp-from-applied", "a base offset is stamped when proposed"),
        (Mutant::LatestGoesBack, "latest-goes-back", "the end is told without a barrier"),
        (
            Mutant::RangeErrorBeforeBarrier,
            "range-error-before-barrier",
            "an offset is out of range before the term began",
        ),
        (Mutant::WrongZeroOffset, "wrong-zero-offset", "a duplicate is answered with offset 0"),
        (Mutant::FetchSkipsMidBatch, "fetch-skips-mid-batch", "a fetch from inside a batch skips it"),
        (Mutant::NameNotId, "name-not-id", "producers outlive their topic by its name"),
        (Mutant::BootSeedReused, "boot-seed-reused", "ids repeat after a restart"),
        (Mutant::ApplyPastCommit, "apply-past-commit", "a leader applies what is only appended"),
        (
            Mutant::DuplicateSkipsMinIsr,
            "duplicate-skips-min-isr",
            "a duplicate is acknowledged before enough replicas hold it",
        ),
        (Mutant::ProducersEarly, "producers-early", "the producer table learns of batches when proposed"),
        (Mutant::SequenceGapAccepted, "sequence-gap-accepted", "a batch is accepted before the one that precedes it"),
        (Mutant::RefusalsForgotten, "refusals-forgotten", "what follows a refused batch is called out of order"),
        (Mutant::AnyAcksTaken, "any-acks-taken", "a batch is taken for acknowledgements that there are not"),
        (Mutant::DamageServed, "damage-served", "what was read of a file is served unchecked"),
        (Mutant::LostLeaderAwaited, "lost-leader-awaited", "a leader that is known to be gone is waited for"),
        (Mutant::SnapshotRegress, "snapshot-regress", "an older snapshot is installed over newer state"),
        (Mutant::CheckpointAhead, "checkpoint-ahead", "a checkpoint is marked before its files are synced"),
        (Mutant::NextBlockCounts, "next-block-counts", "the first of the next journal block counts as durable"),
        (Mutant::ChangesNotReplayed, "changes-not-replayed", "a restart forgets changes of the configuration"),
        (Mutant::EpochsForgotten, "epochs-forgotten", "a restart forgets where leader epochs began"),
        (Mutant::GroupTimeUnsaved, "group-time-unsaved", "a checkpoint leaves out the time of its group"),
        (Mutant::IndexUnsynced, "index-unsynced", "a checkpoint does not sync the indexes of its segments"),
        (Mutant::LogErrorIgnored, "log-error-ignored", "a failed write of a segment is taken for done"),
        (Mutant::RecoveryNoSync, "recovery-no-sync", "a journal is believed before it is synced"),
        (Mutant::KeptUnsynced, "kept-unsynced", "files a copy finds here are named without a sync"),
        (Mutant::NeverSealed, "never-sealed", "an idle journal is not sealed"),
        (Mutant::LeaseNeverEnds, "lease-never-ends", "pinned files are kept for ever"),
        (Mutant::FetchesNotWoken, "fetches-not-woken", "a waiting fetch is not woken when its group moves"),
        (Mutant::FetchBudgetLeaks, "fetch-budget-leaks", "what an answer to a fetch takes is never given back"),
        (Mutant::HeldForEver, "held-for-ever", "a connection that is held back is never released"),
        (Mutant::BackoffForgotten, "backoff-forgotten", "the end of a back-off wakes nobody"),
        (Mutant::DroppedReadsForgotten, "dropped-reads-forgotten", "a read is forgotten with its partition"),
        (
            Mutant::BelowMinIsrForgotten,
            "below-min-isr-forgotten",
            "a batch that few replicas hold is not looked at again",
        ),
        (Mutant::IdsAskedOnce, "ids-asked-once", "producer ids are not asked for a second time"),
        (Mutant::DeposedReadsDropped, "deposed-reads-dropped", "a deposed leader forgets who waits for a round"),
        (Mutant::StopKeepsLeading, "stop-keeps-leading", "a planned stop hands nothing over"),
        (Mutant::StopLingers, "stop-lingers", "a planned stop waits for its time to be up"),
        (Mutant::NeverHome, "never-home", "leadership never goes home"),
        (Mutant::LevelLate, "level-late", "a broker that has caught up is not ready for long"),
        (Mutant::ReadyEarly, "ready-early", "the first heartbeat of a leader is enough to be level with it"),
        (Mutant::KindUngated, "kind-ungated", "the kind of a topic is said before every broker knows of kinds"),
        (Mutant::FormatUngated, "format-ungated", "a checkpoint is written in the newest format, whatever is in force"),
        (
            Mutant::EnvelopeUngated,
            "envelope-ungated",
            "an envelope is written in the newest format, whatever is in force",
        ),
        (Mutant::QuiescentNeverWake, "quiet-follower-never-wakes", "a quiescent follower misses no leader"),
        (
            Mutant::HeartbeatCountsForAll,
            "heartbeat-counts-for-suspended",
            "the common heartbeat counts for groups that it does not list",
        ),
        (Mutant::AnyWordIsList, "any-word-is-list", "whatever a broker says counts for the groups that it listed last"),
        (Mutant::QuiescentUncommitted, "quiet-with-uncommitted", "a group is quiescent while followers lack entries"),
        (Mutant::FieldDropped, "field-dropped", "what a broker does not know is passed over"),
        (Mutant::NoWakeWhenIdle, "no-wake-when-idle", "an idle broker asks for no wake"),
        (Mutant::IdleLeadersSilent, "idle-leaders-silent", "a leader with nothing new is silent"),
        (Mutant::SealsAgain, "seals-again", "a sealed journal is sealed again"),
        (Mutant::CreateWaitsOut, "create-waits-out", "a creation is answered when its time is up"),
        (Mutant::FetchDoesNotWait, "fetch-does-not-wait", "a fetch that finds nothing does not wait"),
        (Mutant::FormsLate, "forms-late", "a broker without a cluster says so late"),
        (Mutant::TombstonesUnsaved, "tombstones-unsaved", "a checkpoint leaves out deleted topics"),
        (Mutant::ScrubIdle, "scrub-idle", "segments that nobody asks for are never read"),
        (Mutant::SuspendedForEver, "suspended-for-ever", "that all groups are suspended is never taken back"),
        (Mutant::ScrubStalls, "scrub-stalls", "a scrub that was begun goes nowhere"),
        (Mutant::ScrubOnce, "scrub-once", "a scrub reads the first segment of a group only"),
        (Mutant::DamageForgotten, "damage-forgotten", "a base leaves out which blocks are damaged"),
        (Mutant::LateVoteCounts, "late-vote-counts", "a vote counts in whatever term it arrives"),
        (Mutant::LateAppendCounts, "late-append-counts", "entries count in whatever term they arrive"),
        (Mutant::StalePledge, "stale-pledge", "a pledge counts though nobody asked for it in this life"),
        (Mutant::BeginsByAge, "begins-by-age", "a producer older than a topic begins there in mid-sequence"),
        (Mutant::FloorLostAtRestart, "floor-lost-at-restart", "a restart forgets who may go on from the former topic"),
        (
            Mutant::TimestampsUnjudged,
            "timestamps-unjudged",
            "records of any time are taken, whatever their topic allows",
        ),
        (Mutant::FreeFilesUnused, "free-files-unused", "journal files that are free at a start are never used again"),
        (Mutant::JournalNeverRests, "journal-never-rests", "a journal that grew under load gives nothing back"),
        (Mutant::SealedKeepsRoom, "sealed-keeps-room", "a sealed segment keeps what was allocated ahead"),
        (Mutant::RoomInSteps, "room-in-steps", "segment files are a whole step long from the beginning"),
        (
            Mutant::WatermarkSwapped,
            "watermark-swapped",
            "fetch tells high watermark and log start each in the other's place",
        ),
        (Mutant::StableOffsetStale, "stable-offset-stale", "fetch tells the log start as the last stable offset"),
        (
            Mutant::FirstLeaderForEver,
            "first-leader-for-ever",
            "a broker goes on naming the first leader that it heard of",
        ),
        (Mutant::BeginsBehind, "begins-behind", "produce tells a log start behind the batch that it took"),
        (
            Mutant::TellsNewestTerm,
            "tells-newest-term",
            "a leader tells the newest term it heard of as the one it leads in",
        ),
        (Mutant::EndsInEpochZero, "ends-in-epoch-zero", "the end of a partition is told with epoch 0, whoever leads"),
        (Mutant::StartKeepsRoom, "start-keeps-room", "a start leaves segment files as long as it finds them"),
        (Mutant::OldWordsKept, "old-words-kept", "the file of a replaced formation record stays"),
        (Mutant::AnyClusterHeard, "any-cluster-heard", "what a broker of another cluster says is believed"),
        (Mutant::AnyListTaken, "any-list-taken", "a broker starts for other voters than those of its charter"),
        (Mutant::EpochBeginsAnywhere, "epoch-begins-anywhere", "the next epoch of a producer begins at any sequence"),
        (Mutant::WrapAsGap, "wrap-as-gap", "the sequence after 2^31-1 is taken for a gap"),
        (Mutant::OldDuplicateTaken, "old-duplicate-taken", "a duplicate older than five batches is appended again"),
        (Mutant::NewestOnly, "newest-only", "a batch is compared with the newest of its producer only"),
        (Mutant::ForgetsNewest, "forgets-newest", "the producer that was used last makes room for another"),
        (Mutant::ForgottenUnsaved, "forgotten-unsaved", "a checkpoint leaves out who was forgotten"),
        (Mutant::NeverExpires, "never-expires", "silent producers are never forgotten"),
        (Mutant::ExpiresSoon, "expires-soon", "silent producers are forgotten after half their time"),
        (Mutant::IdGivenAgain, "id-given-again", "a producer that has an id is given the same again"),
        (Mutant::ControllerIsMe, "controller-is-me", "each broker names itself as the controller"),
        (Mutant::EpochsEndAtEnd, "epochs-end-at-end", "every leader epoch is said to end where the log does"),
        (Mutant::DeletedTimeMisleads, "deleted-time-misleads", "the newest record is sought beside a deleted one"),
        (Mutant::SettingsForgotten, "settings-forgotten", "who makes a topic is told the default settings"),
        (Mutant::SettingsCalledDefault, "settings-called-default", "each setting is said to be one that nobody set"),
        (Mutant::FullStaysMuted, "full-stays-muted", "a connection with too much unanswered is never read again"),
        (Mutant::NeverEnough, "never-enough", "a fetch that wants more than a byte waits out its time"),
        (Mutant::AdmissionWaitsOut, "admission-waits-out", "an admission is answered when its time is up"),
        (Mutant::LeadsToldOnce, "leads-told-once", "who starts later hears of no leader until the next election"),
        (
            Mutant::PreferredUntold,
            "preferred-untold",
            "Metadata lists replicas by number, not the preferred leader first",
        ),
        (Mutant::MembersNeverBehind, "members-never-behind", "DescribeQuorum calls no member behind"),
        (Mutant::MoreThanAsked, "more-than-asked", "a fetch gives more bytes than its client allows"),
        (Mutant::HealedStaysDamaged, "healed-stays-damaged", "a replica is repaired again and again"),
        (Mutant::TailNeverEvicted, "tail-never-evicted", "what is written stays in memory for ever"),
        (Mutant::AlwaysThreeReplicas, "always-three-replicas", "a topic with default settings needs three brokers"),
        (Mutant::CommitAnyGeneration, "commit-any-generation", "a commit counts whatever generation its member knows"),
        (
            Mutant::JudgedWhenProposed,
            "judged-when-proposed",
            "a commit is judged when it is proposed, not when it is applied",
        ),
        (Mutant::CommitAckedEarly, "commit-acked-early", "a commit is answered before it is durable"),
        (
            Mutant::ServeBeforeLoaded,
            "serve-before-loaded",
            "a new coordinator tells positions before it has applied its log",
        ),
        (
            Mutant::StaleCoordinatorRead,
            "stale-coordinator-read",
            "a coordinator tells positions without making sure that it is one",
        ),
        (Mutant::GenerationInMemory, "generation-in-memory", "members hear of a generation that is not durable"),
        (
            Mutant::LostFlightForgotten,
            "lost-flight-forgotten",
            "what a coordinator proposed in vain is not proposed again",
        ),
        (Mutant::MemberSwapUnsaved, "member-swap-unsaved", "the new id of a static member is in memory only"),
        (Mutant::GhostJoins, "ghost-joins", "members that nobody told of stay in their group"),
        (Mutant::PendingBlocks, "pending-blocks", "an id that was given out holds up its group"),
        (Mutant::NoSyncDeadline, "no-sync-deadline", "a member that never asks for its assignment is waited for"),
        (Mutant::PauseExpiresAll, "pause-expires-all", "after a pause of a broker all members have expired"),
        (Mutant::TicketDropped, "ticket-dropped", "a member that is removed never gets an answer"),
        (Mutant::OffsetsOutliveTopic, "offsets-outlive-topic", "positions outlive their topic by its name"),
        (Mutant::OffsetsTopicThin, "offsets-topic-thin", "positions get as few replicas as there are brokers up"),
        (Mutant::SessionNotRearmedByCommit, "session-not-rearmed-by-commit", "a member that commits is called silent"),
        (
            Mutant::StaticRemovedAtDeadline,
            "static-removed-at-deadline",
            "a static member that is away loses its place with the next generation",
        ),
        (Mutant::LeaderRejoinIgnored, "leader-rejoin-ignored", "a leader that joins again gets no other generation"),
        (Mutant::FollowerGetsMembers, "follower-gets-members", "every member is told what only the leader is to know"),
        (Mutant::ExpireWhileRebalancing, "expire-while-rebalancing", "positions expire under members that read"),
        (
            Mutant::DueByGroupTimeAlone,
            "due-by-group-time-alone",
            "one moment at a wrong time makes all that is there too old",
        ),
        (Mutant::LocalLogStart, "local-log-start", "each replica lets go of old records by its own clock"),
        (Mutant::TombstoneEarly, "tombstone-early", "tombstones go while others still read what they replaced"),
        (
            Mutant::TombstoneUncoordinated,
            "tombstone-uncoordinated",
            "tombstones go before all replicas lost what they replaced",
        ),
        (Mutant::LentLevelForgotten, "lent-level-forgotten", "a copied log passes for as compacted as the one before"),
        (
            Mutant::LevelNeverReported,
            "level-never-reported",
            "tombstones never go, since no replica says that it is compacted",
        ),
        (Mutant::HorizonRestarts, "horizon-rewritten-each-pass", "tombstones never go where logs are always compacted"),
        (Mutant::LendCurrentFiles, "lend-current-files", "a follower copies what compaction made of a file meanwhile"),
        (Mutant::KeptByRange, "kept-by-range", "a follower keeps segments that the leader has compacted otherwise"),
        (Mutant::GapIsDamage, "gap-is-damage", "what compaction left out passes for damage"),
        (Mutant::KeptWhole, "kept-whole", "replaced records stay with their batch"),
        (Mutant::ShortHash, "short-hash", "compaction takes two keys for one"),
        (Mutant::CompactedUnsynced, "compacted-unsynced", "a mark names compacted segments that are not durable"),
        (Mutant::CleanedBeyond, "cleaned-beyond", "compaction brings back records that were deleted"),
        (Mutant::RollByAppliedSize, "roll-by-applied-size", "batches that come together begin a segment each"),
        (Mutant::RollByOwnSize, "roll-by-own-size", "each replica begins segments by its own configuration"),
        (Mutant::CommitNotBoundToGroup, "commit-not-bound-to-group", "a commit moves another group"),
        (Mutant::FetchOvertakesCommit, "fetch-overtakes-commit", "a client is not told of its own last commit"),
        (Mutant::AttemptNotChecked, "late-ack-counts", "a sink that failed still answers for the one after it"),
        (Mutant::PutReordered, "put-reordered", "records reach the outside in another order"),
        (Mutant::RevokeWithoutFlush, "revoke-without-flush", "others read on behind what a sink has not made durable"),
        (Mutant::ConfirmOnSettled, "confirm-on-settled", "upstream forgets records to which a source goes back"),
        (Mutant::QueueNeverTold, "queue-never-told", "a queue keeps what it gave for ever, and gives it again"),
        (Mutant::DroppedNeverSettles, "dropped-never-settles", "a dropped record is waited for without end"),
        (Mutant::CreditIgnored, "credit-ignored", "a source fills the memory with what is not acknowledged"),
        (
            Mutant::TopicByName,
            "topic-by-name",
            "a group goes on in a topic that was made again where it was in the old one",
        ),
        (Mutant::TieSplit, "tie-split", "a position is saved while some of its records are on their way"),
        (Mutant::ResetToLatest, "reset-to-latest", "a new sink misses what was there before it"),
        (Mutant::DeadLetterUnacked, "dead-letter-unacked", "a refused record is forgotten before it is put aside"),
        (Mutant::SecretShown, "secret-shown", "whoever may read a configuration learns its passwords"),
        (Mutant::MaskWritten, "mask-written", "a secret becomes the mask that hides it"),
        (Mutant::SourceOffsetAhead, "source-offset-ahead", "a source is remembered where its records are only sent"),
        (Mutant::NoBackoff, "no-backoff", "a connector that fails is started again and again without a pause"),
        (Mutant::SinkOffsetAhead, "sink-offset-ahead", "a sink is remembered where it has only taken records over"),
        (Mutant::StaleOwner, "stale-owner", "a partition is given away that its owner still reads"),
    ];

    /// A change that is no bug: a test that catches it raises a false alarm.
    #[derive(Clone, Copy, Debug)]
    pub struct Control {
        /// The change.
        pub mutant: Mutant,
        /// Its name.
        pub name: &'static str,
    }

    /// Every change that is no bug.
    pub const CONTROLS: &[Control] = &[
        Control { mutant: Mutant::SaidTwice, name: "said-twice" },
        Control { mutant: Mutant::CheckpointsAllTheTime, name: "checkpoints-all-the-time" },
        Control { mutant: Mutant::WaitsTwice, name: "waits-twice" },
    ];

    impl Mutants {
        /// The switchboard with the mutant or control of this name planted, if there is one.
        pub fn named(name: &str) -> Option<Self> {
            let bugs = REGISTRY.iter().map(|(mutant, known, _)| (*mutant, *known));
            let controls = CONTROLS.iter().map(|control| (control.mutant, control.name));
            let (mutant, _) = bugs.chain(controls).find(|(_, known)| *known == name)?;
            Some(Self { selected: Some(mutant) })
        }
    }
}

#[cfg(feature = "mutants")]
pub use registry::{CONTROLS, Control, REGISTRY};
