//! The names of the random streams. A draw added to one never moves another; a number here is never reused.

/// Sizes, rates and workload of a run.
pub(crate) const SCENARIO: u64 = 1;
/// The timed faults of a run.
pub(crate) const PLAN: u64 = 2;
/// Peer links: `[LINK, from, to]`.
pub(crate) const LINK: u64 = 3;
/// Client connections: `[CONNECTION, client]`.
pub(crate) const CONNECTION: u64 = 4;
/// How long disk operations take: `[DISK, node]`.
pub(crate) const DISK: u64 = 5;
/// What is left of a disk after a crash: `[CRASH, node]`.
pub(crate) const CRASH: u64 = 6;
/// How long a step takes: `[PROCESS, node]`.
pub(crate) const PROCESS: u64 = 7;
/// Offsets and drifts of clocks: `[CLOCK, node, incarnation]`.
pub(crate) const CLOCK: u64 = 8;
/// The seed a broker boots with: `[BOOT, node, incarnation]`.
pub(crate) const BOOT: u64 = 9;
/// What clients do: `[WORKLOAD, client]`.
pub(crate) const WORKLOAD: u64 = 10;
/// Choices a fault makes when it strikes: `[NEMESIS]`.
pub(crate) const NEMESIS: u64 = 11;
/// Directory ids: `[IDENTITY, node, disk]`.
pub(crate) const IDENTITY: u64 = 12;
/// When machines are switched on: `[START]`.
pub(crate) const START: u64 = 14;
/// When the end of a process is noticed by the others: `[PEER_LOSS]`.
pub(crate) const PEER_LOSS: u64 = 15;
/// Power losses in the worst moments: `[TARGETED_CRASH]`.
pub(crate) const TARGETED_CRASH: u64 = 13;
/// What is damaged, and which messages are kept back, of a run: `[DAMAGE]`.
pub(crate) const DAMAGE: u64 = 45;
/// Copies of messages that are kept for bad moments: `[DELAYED_MESSAGES]`.
pub(crate) const DELAYED_MESSAGES: u64 = 46;
/// When a damaged disk is tried again: `[RESTART_AFTER_REPAIR]`.
pub(crate) const RESTART_AFTER_REPAIR: u64 = 47;
/// Which clients wait for answers, however long they take: `[CLIENT_TIMEOUTS]`.
pub(crate) const CLIENT_TIMEOUTS: u64 = 30;
/// What happens after the heal: `[LIVENESS_CHECKS]`.
pub(crate) const LIVENESS_CHECKS: u64 = 31;
/// Which runs are of one broker: `[SINGLE_BROKER]`.
pub(crate) const SINGLE_BROKER: u64 = 32;
/// The clients of the acts after the heal: `[LIVENESS_CLIENTS, act]`.
pub(crate) const LIVENESS_CLIENTS: u64 = 33;
/// Disks that are slow while a topic is deleted: `[SLOW_DELETION]`.
pub(crate) const SLOW_DELETION: u64 = 34;
/// How often disks are full when brokers start.
pub(crate) const FULL_STARTS: u64 = 23;
/// When, and for how long: `[FULL_START_PLAN]`.
pub(crate) const FULL_START_PLAN: u64 = 24;
/// Which runs begin with brokers of an older version: `[UPGRADE]`; and when each is replaced: `[UPGRADE, 1]`; by which: `[UPGRADE, 2]`.
pub(crate) const UPGRADE: u64 = 35;
/// Power losses while a formation file is written: `[FORMATION_CRASH]`.
pub(crate) const FORMATION_CRASH: u64 = 16;
/// Which runs have clients that write batches by hand: `[RAW]`; and what those do: `[RAW, client]`.
pub(crate) const RAW: u64 = 20;
/// Which runs have partitions that soon forget producers: `[PRODUCER_EXPIRY]`.
pub(crate) const PRODUCER_EXPIRY: u64 = 21;
/// Which runs have a client that asks what no other client asks: `[RARE_REQUESTS]`; what it asks: `[RARE_REQUESTS, 1]`; and when it
/// asks too much at once: `[RARE_REQUESTS, 2]`.
pub(crate) const RARE_REQUESTS: u64 = 25;
/// Which producers leave out sequences: `[SKIPS]`; and where: `[SKIPS, client]`.
pub(crate) const SKIPS: u64 = 26;
/// Which topics are made late: `[LATE_TOPICS]`.
pub(crate) const LATE_TOPICS: u64 = 27;
/// Which topics bound the times of their records: `[TIMESTAMPS]`; and records of times that cannot be: `[TIMESTAMPS, producer]`.
pub(crate) const TIMESTAMPS: u64 = 28;
/// In which runs answers to Fetch may take little memory: `[FETCHES]`.
pub(crate) const FETCHES: u64 = 29;
/// Which runs have consumer groups: `[GROUPS]`; and what members do: `[GROUPS, group, member]`.
pub(crate) const GROUPS: u64 = 49;
/// Which runs have topics that change while they are used: `[CHANGES]`; and how: `[CHANGES, 1]`.
pub(crate) const CHANGES: u64 = 50;
/// Which runs have a compacted topic: `[TABLES]`; who writes it: `[TABLES, 1]`; and who reads it: `[TABLES, 2]`.
pub(crate) const TABLES: u64 = 51;
/// Which runs have connectors: `[CONNECT]`; and what becomes of their worker: `[CONNECT, 1]`.
pub(crate) const CONNECT: u64 = 52;
/// Which runs end with an exam: `[MODEL_CHECK]`; what is asked there: `[MODEL_CHECK, 1]`; and by which client: `[MODEL_CHECK, 2]`.
pub(crate) const MODEL_CHECK: u64 = 60;
/// Small runs drawn from a large one: `[SHRINK]`.
pub(crate) const SHRINK: u64 = 48;
/// What is forged, and done to copies of a disk, when a run is over: `[ROBUSTNESS]`.
pub(crate) const ROBUSTNESS: u64 = 61;
/// What is garbled of what brokers wrote, when a run is over: `[FORMATS]`.
pub(crate) const FORMATS: u64 = 62;
/// In which runs pieces of files are damaged on their way: `[BAD_PIECES]`; and which: `[BAD_PIECES, 1]`.
pub(crate) const BAD_PIECES: u64 = 63;
/// In which runs a broker begins with another list of voters: `[WRONG_LIST]`.
pub(crate) const WRONG_LIST: u64 = 64;
/// In which runs a broker reads what is damaged: `[BAD_READS]`; and what: `[BAD_READS, 1]`.
pub(crate) const BAD_READS: u64 = 65;
/// In which runs brokers make the topics that clients ask for: `[AUTO_CREATE]`.
pub(crate) const AUTO_CREATE: u64 = 66;
