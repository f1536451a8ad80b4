//! The fault plan of a run. It is drawn from the scenario's rates, and can be printed, saved and edited.

use std::fmt;

use serde::{Deserialize, Serialize};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use crate::network::NetworkFaults;
use crate::random::streams;
use crate::scenario::{LATE, SECOND, Scenario, Target};

/// The scheduled faults of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    /// The faults, in order of time.
    pub faults: Vec<TimedFault>,
}

/// A fault and the time at which it is injected.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimedFault {
    /// The virtual time, in microseconds since the start of the run.
    pub at: u64,
    /// The fault to inject.
    pub fault: Fault,
}

/// The direction in which [`Fault::Isolate`] blocks a broker's traffic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IsolationDirection {
    /// Both directions are blocked.
    Both,
    /// Outgoing traffic is blocked.
    Mute,
    /// Incoming traffic is blocked.
    Deaf,
}

/// A fault. Durations are in microseconds, except for fields named `millis`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs, reason = "each variant's doc comment describes its fields")]
pub enum Fault {
    /// `target` is killed and restarts after `down`. Its page cache survives.
    Kill { target: Target, down: u64 },
    /// The machine of `target` loses power for `down`.
    Power { target: Target, down: u64 },
    /// All machines lose power. Each restarts after `down` plus a random delay of up to `spread`.
    Blackout { down: u64, spread: u64 },
    /// `target` is cut off from the other brokers for `lasts`, in the direction `way`. If `clients` is set, it is also
    /// cut off from clients. If `stalls` is set, its disk is slow until shortly after the fault ends.
    Isolate { target: Target, way: IsolationDirection, clients: bool, stalls: bool, lasts: u64 },
    /// The brokers in the bit set `side` (bit 0 is broker 1) are cut off from the other brokers for `lasts`.
    Split { side: u64, lasts: u64 },
    /// The links between brokers have the fault rates `weather` for `lasts`.
    Storm { weather: NetworkFaults, lasts: u64 },
    /// The disk of `target` is slow for `lasts`.
    Stall { target: Target, lasts: u64 },
    /// The process of `target` is paused for `lasts`.
    Pause { target: Target, lasts: u64 },
    /// All client connections to `target` are reset. If `delivered` is set, the bytes in flight still arrive.
    Reset { target: Target, delivered: bool },
    /// Messages from and to `target` take `extra` longer for `lasts`.
    Clog { target: Target, extra: u64, lasts: u64 },
    /// The next write or sync of `target` fails. The broker restarts `down` after it has halted.
    DiskError { target: Target, down: u64 },
    /// The wall clock of `target` jumps by `millis` milliseconds.
    Clock { target: Target, millis: i64 },
    /// `target` loses power and restarts after `down` with an empty disk. The fault is skipped if it could lose
    /// acknowledged data.
    Wipe { target: Target, down: u64 },
    /// `target` shuts down gracefully and restarts `down` after it has stopped.
    Stop { target: Target, down: u64 },
    /// A rolling restart. Each broker shuts down gracefully and restarts after `down`, and the next one follows `gap`
    /// later.
    Rolling { down: u64, gap: u64 },
    /// The disk of `target` is full for `lasts`.
    Full { target: Target, lasts: u64 },
    /// The disk of `target` is full for `lasts`. During that time the broker is killed `times` times at even intervals,
    /// starting immediately, and restarts after `down` each time.
    FullStart { target: Target, down: u64, lasts: u64, times: u32 },
    /// The monotonic clock of `target` leaps forward by `millis` milliseconds.
    Leap { target: Target, millis: u64 },
    /// `target` is killed, a file of the kind `what` is corrupted, and the broker restarts after `down`.
    Rot { target: Target, what: CorruptionTarget, down: u64 },
    /// A bit flips in segment data just before `target` reads it for a fetch, a snapshot transfer or compaction.
    BadRead { target: Target },
    /// The `nth` client is killed and restarts after `down`. The index wraps around and excludes the client that
    /// creates the topics.
    ClientKill { nth: u32, down: u64 },
    /// `target` shuts down gracefully and restarts `down` after it has stopped, as a version that supports feature
    /// levels up to `newest`.
    Version { target: Target, newest: u32, down: u64 },
}

/// The data that [`Fault::Rot`] corrupts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CorruptionTarget {
    /// A journal block other than the last.
    Journal,
    /// The whole journal, which is removed.
    Vanished,
    /// The state blob of a checkpoint.
    State,
    /// A log segment.
    Segment,
    /// The index of a segment.
    Index,
}

impl CorruptionTarget {
    fn describe(&self) -> &'static str {
        match self {
            Self::Journal => "a block of its journal is corrupted",
            Self::Vanished => "its journal is removed",
            Self::State => "a checkpoint state file is corrupted",
            Self::Segment => "a segment is corrupted",
            Self::Index => "a segment index is corrupted",
        }
    }
}

impl Fault {
    /// Returns the affected broker, if the fault affects exactly one.
    pub(crate) fn target_mut(&mut self) -> Option<&mut Target> {
        match self {
            Fault::Kill { target, .. }
            | Fault::Power { target, .. }
            | Fault::Isolate { target, .. }
            | Fault::Stall { target, .. }
            | Fault::Pause { target, .. }
            | Fault::Reset { target, .. }
            | Fault::Clog { target, .. }
            | Fault::DiskError { target, .. }
            | Fault::Clock { target, .. }
            | Fault::Wipe { target, .. }
            | Fault::Stop { target, .. }
            | Fault::Full { target, .. }
            | Fault::FullStart { target, .. }
            | Fault::Leap { target, .. }
            | Fault::Rot { target, .. }
            | Fault::BadRead { target }
            | Fault::Version { target, .. } => Some(target),
            Fault::Blackout { .. }
            | Fault::Split { .. }
            | Fault::Storm { .. }
            | Fault::Rolling { .. }
            | Fault::ClientKill { .. } => None,
        }
    }

    /// Returns the name under which statistics count the fault.
    pub fn kind(&self) -> &'static str {
        match self {
            Fault::Kill { .. } => "kill",
            Fault::Power { .. } => "power_loss",
            Fault::Blackout { .. } => "blackout",
            Fault::Isolate { .. } | Fault::Split { .. } => "partition",
            Fault::Storm { .. } => "storm",
            Fault::Stall { .. } => "disk_stall",
            Fault::Pause { .. } => "pause",
            Fault::Reset { .. } => "reset",
            Fault::Clog { .. } => "clog",
            Fault::DiskError { .. } => "disk_error",
            Fault::Clock { .. } => "clock_jump",
            Fault::Wipe { .. } => "wipe",
            Fault::Stop { .. } => "stop",
            Fault::Rolling { .. } => "rolling_restart",
            Fault::Full { .. } => "disk_full",
            Fault::FullStart { .. } => "full_start",
            Fault::Leap { .. } => "clock_leap",
            Fault::Rot { .. } => "bit_rot",
            Fault::BadRead { .. } => "bad_read",
            Fault::ClientKill { .. } => "client_kill",
            Fault::Version { .. } => "version",
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Node(node) => write!(f, "broker {node}"),
            Target::Leader(nth) => write!(f, "Raft leader #{nth}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |micros: &u64| micros / 1_000;
        match self {
            Fault::Kill { target, down } => write!(f, "{target} is killed and restarts after {} ms", ms(down)),
            Fault::Power { target, down } => write!(f, "{target} loses power for {} ms", ms(down)),
            Fault::Blackout { down, .. } => write!(f, "all brokers lose power for {} ms", ms(down)),
            Fault::Isolate { target, way, clients, stalls, lasts } => {
                let verb = match way {
                    IsolationDirection::Both => "is cut off from",
                    IsolationDirection::Mute => "cannot send to",
                    IsolationDirection::Deaf => "cannot receive from",
                };
                let peers = if *clients { "brokers and clients" } else { "the other brokers" };
                let disk_note = if *stalls { ", with a slow disk" } else { "" };
                write!(f, "{target} {verb} {peers} for {} ms{disk_note}", ms(lasts))
            }
            Fault::Split { side, lasts } => {
                let names: Vec<String> =
                    (0..16).filter(|n| side & (1 << n) != 0).map(|n| (n + 1).to_string()).collect();
                write!(f, "brokers {} are cut off from the others for {} ms", names.join(","), ms(lasts))
            }
            Fault::Storm { weather, lasts } => write!(
                f,
                "peer messages are dropped ({}/1000), duplicated ({}/1000) and redelivered late ({}/1000) for \
                     {} ms",
                weather.loss / 1_000,
                weather.duplicate / 1_000,
                weather.late / 1_000,
                ms(lasts)
            ),
            Fault::Stall { target, lasts } => write!(f, "the disk of {target} stalls for {} ms", ms(lasts)),
            Fault::Pause { target, lasts } => write!(f, "{target} is paused for {} ms", ms(lasts)),
            Fault::Reset { target, delivered } => {
                let outcome = if *delivered { "delivered" } else { "lost" };
                write!(f, "client connections to {target} are reset, and bytes in flight are {outcome}")
            }
            Fault::Clog { target, extra, lasts } => {
                write!(f, "links of {target} are {} ms slower for {} ms", ms(extra), ms(lasts))
            }
            Fault::DiskError { target, .. } => write!(f, "the disk of {target} fails its next write or sync"),
            Fault::Clock { target, millis } => write!(f, "the wall clock of {target} jumps by {millis} ms"),
            Fault::Wipe { target, down } => write!(f, "{target} restarts with an empty disk after {} ms", ms(down)),
            Fault::Stop { target, down } => {
                write!(f, "{target} shuts down gracefully and restarts after {} ms", ms(down))
            }
            Fault::Rolling { down, .. } => {
                write!(f, "all brokers restart one at a time, each after {} ms", ms(down))
            }
            Fault::Full { target, lasts } => write!(f, "the disk of {target} is full for {} ms", ms(lasts)),
            Fault::FullStart { target, down, lasts, times } => {
                let (lasts, down) = (ms(lasts), ms(down));
                write!(
                    f,
                    "the disk of {target} is full for {lasts} ms, during which it is killed {times}x and \
                         restarts after {down} ms"
                )
            }
            Fault::Leap { target, millis } => write!(f, "the monotonic clock of {target} leaps forward by {millis} ms"),
            Fault::Rot { target, what, down } => {
                let what = what.describe();
                write!(f, "{target} is killed, {what}, and it restarts after {} ms", ms(down))
            }
            Fault::BadRead { target } => write!(f, "a segment is corrupted just before {target} reads it"),
            Fault::ClientKill { nth, down } => write!(f, "client #{nth} is killed and restarts after {} ms", ms(down)),
            Fault::Version { target, newest, .. } => {
                write!(f, "{target} is replaced by a version that supports feature levels up to {newest}")
            }
        }
    }
}

/// Indexes into the list of rates in [`Plan::draw`].
const KILL: usize = 0;
const POWER: usize = 1;
const BLACKOUT: usize = 2;
const ISOLATE: usize = 3;
const STORM: usize = 4;
const STALL: usize = 5;
const PAUSE: usize = 6;
const CLIENT_KILL: usize = 16;
const WIPE: usize = 17;
/// The substream for faults during startup.
const EARLY: u64 = 1_000;
/// The substream for faults while the cluster waits for its last initial voter.
const BOOTSTRAP: u64 = 1_001;
/// The substream for corruption in addition to the configured rate.
const MORE_ROT: u64 = 1_002;

impl Plan {
    /// Draws the plan of a scenario.
    pub fn draw(scenario: &Scenario) -> Self {
        let mut faults = Vec::new();
        let r = &scenario.rates;
        let rates = [
            r.kill,
            r.power,
            r.blackout,
            r.partition,
            r.storm,
            r.stall,
            r.pause,
            r.reset,
            r.clog,
            r.disk_error,
            r.clock,
            r.stop,
            r.rolling,
            r.full,
            r.leap,
            r.rot,
            r.client_kill,
            r.wipe,
        ];
        for (kind, rate) in rates.into_iter().enumerate() {
            let mut rng = Rng::stream(scenario.seed, &[streams::PLAN, kind as u64]);
            let hundredths = rate * (scenario.chaos / SECOND);
            let count = hundredths / 100 + u64::from(rng.below(100) < hundredths % 100);
            for _ in 0..count.max(u64::from(rate > 0)) {
                // A disk replacement is most likely to expose a bug during bootstrap, when all disks are empty.
                if kind == WIPE && rng.per_mille(500) {
                    let at = rng.below(SECOND / 2 + scenario.spread + scenario.late);
                    let target = if rng.per_mille(500) { Target::Node(1) } else { target(scenario, &mut rng) };
                    faults.push(TimedFault { at, fault: Fault::Wipe { target, down: rng.between(5_000, SECOND) } });
                    continue;
                }
                let at = moment(scenario, 4, 2, &mut rng);
                faults.push(TimedFault { at, fault: draw(kind, scenario, &mut rng) });
            }
        }
        draw_early(scenario, &mut faults);
        draw_bootstrap_faults(scenario, &mut faults);
        draw_more_rot(scenario, &mut faults);
        draw_bad_reads(scenario, &mut faults);
        draw_full_starts(scenario, &mut faults);
        draw_versions(scenario, &mut faults);
        if scenario.is_focused() {
            faults.retain(|timed| timed.at < scenario.chaos);
        }
        faults.sort_by_key(|timed| timed.at);
        Self { faults }
    }
}

/// Draws faults that occur during bootstrap.
fn draw_early(scenario: &Scenario, faults: &mut Vec<TimedFault>) {
    let mut rng = Rng::stream(scenario.seed, &[streams::PLAN, EARLY]);
    if !scenario.tests_bootstrap() || !rng.per_mille(500) {
        return;
    }
    for _ in 0..rng.between(1, 4) {
        let at = rng.below(SECOND + scenario.spread + scenario.late);
        let kind = [KILL, POWER, POWER, BLACKOUT, ISOLATE, STORM, STALL, PAUSE][rng.below(8) as usize];
        faults.push(TimedFault { at, fault: draw(kind, scenario, &mut rng) });
    }
}

/// While the cluster waits for a late voter, wipes the disk of a voter that has already cast its bootstrap vote, and
/// then restarts broker 1, which collects the votes.
fn draw_bootstrap_faults(scenario: &Scenario, faults: &mut Vec<TimedFault>) {
    let mut rng = Rng::stream(scenario.seed, &[streams::PLAN, BOOTSTRAP]);
    // An expendable topic may have its only replica on the wiped disk.
    let may_wipe = scenario.variations.damage.is_none_or(|damage| damage.expendable_replicas == 0);
    if scenario.held == 0 || scenario.late < LATE || scenario.voters < 3 || !may_wipe || !rng.per_mille(800) {
        return;
    }
    if rng.per_mille(300) {
        // Alternatively, broker 1 loses its disk just after it has bootstrapped the cluster.
        let at = scenario.spread + scenario.late + rng.below(SECOND / 4);
        faults.push(TimedFault {
            at,
            fault: Fault::Wipe { target: Target::Node(1), down: rng.between(5_000, SECOND / 2) },
        });
        return;
    }
    let at = scenario.spread + rng.between(SECOND / 5, SECOND);
    let target = Target::Node(rng.between(2, u64::from(scenario.voters)) as u32);
    // The wiped broker is still down when the last voter starts. If broker 1 counts its stale vote, it bootstraps the
    // cluster with a disk that no longer exists.
    let down = scenario.late + rng.between(SECOND, 3 * SECOND);
    faults.push(TimedFault { at, fault: Fault::Wipe { target, down } });
    let at = at + rng.between(20_000, SECOND / 2);
    let down = rng.between(5_000, SECOND / 5);
    faults.push(TimedFault { at, fault: Fault::Power { target: Target::Node(1), down } });
}

/// Draws further corruption, of repaired disks and of others.
fn draw_more_rot(scenario: &Scenario, faults: &mut Vec<TimedFault>) {
    let mut rng = Rng::stream(scenario.seed, &[streams::PLAN, MORE_ROT]);
    if scenario.trials == 0 || scenario.rates.rot == 0 || scenario.chaos < scenario.paced(20 * SECOND) {
        return;
    }
    for _ in 0..rng.between(1, 3) {
        let at = moment(scenario, 6, 4, &mut rng);
        let what = match rng.below(100) {
            0..=24 => CorruptionTarget::Journal,
            25..=39 => CorruptionTarget::Vanished,
            40..=49 => CorruptionTarget::State,
            50..=79 => CorruptionTarget::Segment,
            _ => CorruptionTarget::Index,
        };
        let down = rng.between(20_000, SECOND);
        faults.push(TimedFault { at, fault: Fault::Rot { target: target(scenario, &mut rng), what, down } });
    }
}

/// Draws corruption that a broker detects on a read. A flip at a random position is usually detected only at the next
/// start, when the broker is a follower.
fn draw_bad_reads(scenario: &Scenario, faults: &mut Vec<TimedFault>) {
    let mut rng = Rng::stream(scenario.seed, &[streams::BAD_READS]);
    if scenario.trials == 0 || scenario.rates.rot == 0 || scenario.chaos < scenario.paced(20 * SECOND) {
        return;
    }
    for _ in 0..rng.between(1, 3) {
        let at = moment(scenario, 6, if scenario.is_focused() { 24 } else { 12 }, &mut rng);
        faults.push(TimedFault { at, fault: Fault::BadRead { target: target(scenario, &mut rng) } });
    }
}

/// Draws starts on a full disk, sometimes including a broker's very first start.
fn draw_full_starts(scenario: &Scenario, faults: &mut Vec<TimedFault>) {
    if scenario.full_starts == 0 {
        return;
    }
    let mut rng = Rng::stream(scenario.seed, &[streams::FULL_START_PLAN]);
    if rng.per_mille(300) {
        let target = Target::Node(rng.between(1, u64::from(scenario.brokers)) as u32);
        let lasts = rng.between(300_000, 6 * SECOND);
        let times = rng.between(1, 3) as u32;
        faults.push(TimedFault {
            at: 0,
            fault: Fault::FullStart { target, down: rng.between(5_000, 500_000), lasts, times },
        });
    }
    for _ in 0..(scenario.full_starts * (scenario.chaos / SECOND) / 100).max(1) {
        let at = moment(scenario, 4, 2, &mut rng);
        let fault = Fault::FullStart {
            target: target(scenario, &mut rng),
            down: rng.between(5_000, 1_500_000),
            lasts: rng.between(2 * SECOND, if scenario.is_focused() { 7 * SECOND } else { 16 * SECOND }),
            times: rng.between(1, 3) as u32,
        };
        faults.push(TimedFault { at, fault });
    }
}

/// Draws an upgrade, which is rolling only from the previous release. Some brokers are rolled back once before the
/// feature level is raised. Later, some are started with the older version by mistake.
fn draw_versions(scenario: &Scenario, faults: &mut Vec<TimedFault>) {
    if !scenario.older {
        return;
    }
    let (FeatureLevel(older), FeatureLevel(newer)) = scenario.versions();
    let mut rng = Rng::stream(scenario.seed, &[streams::UPGRADE, 1]);
    let mut replace = |at: u64, nodes: &[u32], newest: u32, rng: &mut Rng| {
        for node in nodes {
            let fault = Fault::Version { target: Target::Node(*node), newest, down: rng.between(5_000, SECOND) };
            faults.push(TimedFault { at, fault });
        }
    };
    let mut at = scenario.paced(rng.between(SECOND, 12 * SECOND));
    let nodes: Vec<u32> = (1..=scenario.nodes()).collect();
    let at_once = if FeatureLevel(older) < FeatureLevel::PREVIOUS_RELEASE { nodes.len() } else { 1 };
    for nodes in nodes.chunks(at_once) {
        replace(at, nodes, newer, &mut rng);
        if rng.per_mille(500) {
            let back = at + scenario.paced(rng.between(2 * SECOND, 5 * SECOND));
            replace(back, nodes, older, &mut rng);
            replace(back + scenario.paced(rng.between(SECOND, 4 * SECOND)), nodes, newer, &mut rng);
        }
        at += scenario.paced(rng.between(SECOND, 5 * SECOND));
    }
    let late = at + scenario.paced(10 * SECOND);
    for _ in 0..rng.below(4) {
        let node = rng.between(1, u64::from(scenario.brokers)) as u32;
        let wrong = rng.between(late, late + scenario.paced(15 * SECOND));
        replace(wrong, &[node], older, &mut rng);
        replace(wrong + scenario.paced(rng.between(SECOND, 3 * SECOND)), &[node], newer, &mut rng);
    }
}

/// Draws a time that is at least `after` seconds after the start of a long run, and `before` seconds before its faults
/// end.
fn moment(scenario: &Scenario, after: u64, before: u64, rng: &mut Rng) -> u64 {
    let earliest = scenario.paced(after * SECOND);
    rng.between(earliest, scenario.chaos.saturating_sub(scenario.paced(before * SECOND)).max(earliest))
}

fn target(scenario: &Scenario, rng: &mut Rng) -> Target {
    match rng.per_mille(600) {
        true => Target::Leader(rng.below(8) as u32),
        false => Target::Node(rng.between(1, u64::from(scenario.brokers)) as u32),
    }
}

fn draw(kind: usize, scenario: &Scenario, rng: &mut Rng) -> Fault {
    let target = target(scenario, rng);
    // A fault of a focused run can still outlast the session of a broker, and the time that a follower may lag.
    let longest = if scenario.is_focused() { 500 } else { 1_000 };
    let mut ms = |low: u64, high: u64| rng.between(low * 1_000, high * longest);
    match kind {
        KILL => Fault::Kill { target, down: ms(5, 3_000) },
        POWER => Fault::Power { target, down: ms(50, 5_000) },
        BLACKOUT => Fault::Blackout { down: ms(100, 1_500), spread: ms(0, 2_000) },
        ISOLATE => {
            let lasts = ms(300, 8_000);
            match rng.below(10) {
                0 | 1 if scenario.brokers > 1 => {
                    Fault::Split { side: rng.between(1, (1 << scenario.brokers) - 2), lasts }
                }
                kind => Fault::Isolate {
                    target,
                    way: match kind {
                        2 | 3 => IsolationDirection::Mute,
                        4 | 5 => IsolationDirection::Deaf,
                        _ => IsolationDirection::Both,
                    },
                    clients: rng.per_mille(400),
                    stalls: rng.per_mille(350),
                    lasts,
                },
            }
        }
        STORM => {
            let lasts = ms(1_000, 10_000);
            let mut part = |high: u64| if rng.per_mille(750) { rng.below(high) } else { 0 };
            Fault::Storm {
                weather: NetworkFaults {
                    loss: part(250_000),
                    duplicate: part(300_000),
                    late: part(100_000),
                    slow: part(600_000),
                },
                lasts,
            }
        }
        STALL => Fault::Stall { target, lasts: ms(200, 4_000) },
        PAUSE => Fault::Pause { target, lasts: ms(50, 4_000) },
        7 => Fault::Reset { target, delivered: rng.per_mille(500) },
        8 => Fault::Clog { target, extra: ms(5, 400), lasts: ms(500, 6_000) },
        9 => Fault::DiskError { target, down: ms(100, 2_000) },
        10 => Fault::Clock { target, millis: [-3_600_000, -5_000, -200, 200, 5_000, 3_600_000][rng.below(6) as usize] },
        11 => Fault::Stop { target, down: ms(5, 2_000) },
        12 => Fault::Rolling { down: ms(100, 1_500), gap: ms(100, 2_500) },
        13 => Fault::Full { target, lasts: ms(500, 8_000) },
        14 => Fault::Leap { target, millis: [1, 200, 1_000, 10_000, 3_600_000][rng.below(5) as usize] },
        15 => Fault::Rot {
            target,
            what: match rng.below(100) {
                0..=44 => CorruptionTarget::Journal,
                45..=59 => CorruptionTarget::Vanished,
                60..=71 => CorruptionTarget::State,
                72..=89 => CorruptionTarget::Segment,
                _ => CorruptionTarget::Index,
            },
            down: rng.between(100_000, 2_000_000),
        },
        CLIENT_KILL => Fault::ClientKill { nth: rng.below(16) as u32, down: rng.between(1_000, 2_000_000) },
        _ => Fault::Wipe { target, down: ms(50, 3_000) },
    }
}
