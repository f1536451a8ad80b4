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
    /// A follower takes copied files without comparing their checksums.
    CopyUnchecked,
    /// Brokers that were started for other voters form a cluster together.
    AnyListHeard,
    /// Only the first leader of a partition holds the times of records against its topic.
    FirstLeaderJudges,
    /// Who asks for a producer id waits for the controller, however long it is away.
    IdsAwaited,
    /// Replicas do not begin a segment where the entry says so.
    NeverRolls,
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
    /// A command for the controller that was sent again is carried out again.
    CommandTwice,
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
mod registry;

#[cfg(feature = "mutants")]
pub use registry::{CONTROLS, Control, REGISTRY};
