//! Generates the fault schedule from a seed, before the run starts.
//!
//! Faults run in two independent lanes, each with at most one active fault: process faults (kill, leader, pause, power)
//! and network faults (partition, one-way, slow). A node can therefore be killed while it is partitioned, and restart
//! before or after the partition heals. Every fault ends within the plan's duration.
//!
//! The same seed always gives the same plan. [`crate::nemesis`] executes it.

use std::collections::BTreeSet;
use std::time::Duration;

use tidelog_protocol::collections::SharedSort;

use crate::rng::Rng;

/// A node id, starting at 1.
pub type NodeId = u32;

/// A kind of fault, as selected with `--nemesis`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum Kind {
    /// Kill one or more nodes with SIGKILL and restart them later
    Kill,
    /// Kill a leader every 3 to 8 s and restart it 0.5 to 2 s later; kill all nodes at the end
    Leader,
    /// Pause one or more nodes with SIGSTOP and resume them later
    Pause,
    /// Split the cluster into two sides that cannot reach each other
    Partition,
    /// Block traffic between two sides in one direction only
    OneWay,
    /// Delay traffic on some links
    Slow,
    /// Cut power to all nodes at once, so that unsynced writes may be lost or torn
    Power,
}

impl Kind {
    /// Every kind of fault.
    pub const ALL: [Self; 7] =
        [Self::Kill, Self::Leader, Self::Pause, Self::Partition, Self::OneWay, Self::Slow, Self::Power];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Leader => "leader",
            Self::Pause => "pause",
            Self::Partition => "partition",
            Self::OneWay => "one-way",
            Self::Slow => "slow",
            Self::Power => "power",
        }
    }

    /// Returns whether this is a network fault, which needs at least two nodes.
    pub fn needs_links(self) -> bool {
        match self {
            Self::Kill | Self::Leader | Self::Pause | Self::Power => false,
            Self::Partition | Self::OneWay | Self::Slow => true,
        }
    }
}

/// How cutting a link affects its connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    /// Connections stall, and their data is delivered when the link is restored.
    Hang,
    /// Connections stall, and are reset when the link is restored. Their data is lost.
    HangThenReset,
    /// Existing and new connections are reset immediately.
    Reset,
}

/// A directed link between two nodes, as (sender, receiver).
pub type Link = (NodeId, NodeId);

/// Selects the leader that a fault kills.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Leads {
    /// The leader of this partition.
    Partition(u32),
    /// The leader of the controller.
    Controller,
}

/// A fault and its targets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Kills these nodes with SIGKILL, and restarts them when the fault ends.
    Kill(BTreeSet<NodeId>),
    /// Kills the current leader with SIGKILL, and restarts it when the fault ends.
    Leader(Leads),
    /// Sends these nodes SIGSTOP, and SIGCONT when the fault ends.
    Pause(BTreeSet<NodeId>),
    /// Blocks all traffic on some links.
    Cut {
        /// Either [`Kind::Partition`] or [`Kind::OneWay`].
        kind: Kind,
        /// The blocked links.
        links: BTreeSet<Link>,
        /// The effect on their connections.
        how: Cut,
    },
    /// Delays all traffic on some links.
    Slow {
        /// The delayed links.
        links: BTreeSet<Link>,
        /// The added latency.
        by: Duration,
    },
    /// Cuts power to all nodes, and restarts them when the fault ends.
    Power,
}

impl Fault {
    /// Returns the kind of this fault.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Kill(_) => Kind::Kill,
            Self::Leader(_) => Kind::Leader,
            Self::Pause(_) => Kind::Pause,
            Self::Cut { kind, .. } => *kind,
            Self::Slow { .. } => Kind::Slow,
            Self::Power => Kind::Power,
        }
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let list = |nodes: &BTreeSet<NodeId>| nodes.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        let arrows =
            |links: &BTreeSet<Link>| links.iter().map(|(a, b)| format!("{a}>{b}")).collect::<Vec<_>>().join(" ");
        match self {
            Self::Kill(nodes) => write!(f, "kill {}", list(nodes)),
            Self::Leader(Leads::Partition(partition)) => write!(f, "kill the leader of partition {partition}"),
            Self::Leader(Leads::Controller) => f.write_str("kill the controller leader"),
            Self::Pause(nodes) => write!(f, "pause {}", list(nodes)),
            Self::Cut { kind, links, how } => write!(f, "{} {} ({how:?})", kind.name(), arrows(links)),
            Self::Slow { links, by } => write!(f, "slow {} by {} ms", arrows(links), by.as_millis()),
            Self::Power => f.write_str("power loss on all nodes"),
        }
    }
}

/// A scheduled fault. Times are relative to the start of the plan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// When the fault starts.
    pub from: Duration,
    /// When the fault ends.
    pub to: Duration,
    /// The fault to inject.
    pub fault: Fault,
}

/// The initial period without faults, which lets the workload make some progress.
const WARM_UP_MS: u64 = 2000;

/// A group coordinator evicts a dead member only after a full session timeout, so it never does if it fails over more
/// often than that. With consumer groups, faults therefore start only in a window at the start of each cycle.
const GROUP_CYCLE_MS: u64 = 30_000;
const GROUP_FAULT_WINDOW_MS: u64 = 10_000;

/// The time reserved for killing all nodes at the end of a plan with [`Kind::Leader`]. They are down for half of it.
const FINAL_KILL_MS: u64 = 2000;

/// The shape of the cluster and workload that a plan targets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extent {
    /// The number of nodes.
    pub nodes: u32,
    /// The topic's partition count.
    pub partitions: u32,
    /// Whether to leave fault-free periods for a consumer group.
    pub groups: bool,
}

/// Generates a plan of length `time` with the given kinds of faults, sorted by start time.
pub fn draw(seed: u64, time: Duration, extent: Extent, kinds: &BTreeSet<Kind>) -> Vec<Step> {
    let nodes = extent.nodes;
    let mut steps = Vec::new();
    for links in [false, true] {
        let lane: Vec<Kind> =
            kinds.iter().copied().filter(|kind| kind.needs_links() == links && !(links && nodes < 2)).collect();
        let mut rng = Rng::new(seed, if links { "links" } else { "processes" });
        let mut end = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        if lane.contains(&Kind::Leader) && end > 2 * FINAL_KILL_MS {
            end -= FINAL_KILL_MS;
            let [from, to] = [end + FINAL_KILL_MS / 4, end + 3 * FINAL_KILL_MS / 4].map(Duration::from_millis);
            steps.push(Step { from, to, fault: Fault::Kill((1..=nodes).collect()) });
        }
        let mut at = WARM_UP_MS.min(end / 4).saturating_add(rng.below(1500));
        // Use every kind once before repeating any, so that a short run has all of them.
        let mut deck: Vec<Kind> = Vec::new();
        let mut controller = false;
        while !lane.is_empty() {
            if deck.is_empty() {
                deck = lane.clone();
                for left in (1..deck.len()).rev() {
                    deck.swap(left, usize::try_from(rng.below(left as u64 + 1)).unwrap_or(left));
                }
            }
            let Some(kind) = deck.pop() else { break };
            let (duration, gap) = match kind {
                Kind::Leader => {
                    let duration = rng.range(500, 2000);
                    (duration, rng.range(3000, 8000) - duration)
                }
                Kind::Kill | Kind::Pause | Kind::Partition | Kind::OneWay | Kind::Slow | Kind::Power => (
                    if rng.one_in(4) { rng.range(3000, 9000) } else { rng.range(100, 3000) },
                    if rng.one_in(4) { rng.range(100, 500) } else { rng.range(500, 4000) },
                ),
            };
            let to = at.saturating_add(duration);
            if to > end {
                break;
            }
            let mut fault = fault(kind, extent, &mut rng);
            if kind == Kind::Leader {
                if controller {
                    fault = Fault::Leader(Leads::Controller);
                }
                // Alternate, so that a short run kills both partition leaders and the controller leader.
                controller = !controller;
            }
            steps.push(Step { from: Duration::from_millis(at), to: Duration::from_millis(to), fault });
            at = to.saturating_add(gap);
            if extent.groups && at % GROUP_CYCLE_MS > GROUP_FAULT_WINDOW_MS {
                at = at.next_multiple_of(GROUP_CYCLE_MS);
            }
        }
    }
    steps.shared_sort_by_key(|step| (step.from, step.to));
    steps
}

fn fault(kind: Kind, extent: Extent, rng: &mut Rng) -> Fault {
    let Extent { nodes, partitions, .. } = extent;
    match kind {
        Kind::Kill => Fault::Kill(some_nodes(nodes, rng)),
        Kind::Leader => {
            let partition = u32::try_from(rng.below(u64::from(partitions))).unwrap_or(0);
            Fault::Leader(Leads::Partition(partition))
        }
        Kind::Pause => Fault::Pause(some_nodes(nodes, rng)),
        Kind::Power => Fault::Power,
        Kind::Partition => {
            let side = side(nodes, rng);
            let apart = |&(a, b): &Link| side.contains(&a) != side.contains(&b);
            Fault::Cut { kind, links: links(nodes).filter(apart).collect(), how: how(rng) }
        }
        Kind::OneWay => {
            let side = side(nodes, rng);
            let apart = |&(a, b): &Link| side.contains(&a) && !side.contains(&b);
            Fault::Cut { kind, links: links(nodes).filter(apart).collect(), how: how(rng) }
        }
        Kind::Slow => {
            let mut slow: BTreeSet<Link> = links(nodes).filter(|_| rng.one_in(2)).collect();
            if slow.is_empty() {
                slow.extend(links(nodes).next());
            }
            // The delay ranges from WAN latency to more than an election timeout.
            let by = if rng.one_in(3) { rng.range(500, 3000) } else { rng.range(20, 300) };
            Fault::Slow { links: slow, by: Duration::from_millis(by) }
        }
    }
}

fn how(rng: &mut Rng) -> Cut {
    match rng.below(3) {
        0 => Cut::Hang,
        1 => Cut::HangThenReset,
        _ => Cut::Reset,
    }
}

/// Picks usually one node, and sometimes all nodes or a random subset.
fn some_nodes(nodes: u32, rng: &mut Rng) -> BTreeSet<NodeId> {
    match rng.below(6) {
        0 => (1..=nodes).collect(),
        1 => side(nodes, rng),
        _ => BTreeSet::from([one_node(nodes, rng)]),
    }
}

fn one_node(nodes: u32, rng: &mut Rng) -> NodeId {
    u32::try_from(rng.range(1, u64::from(nodes) + 1)).unwrap_or(1)
}

/// Picks a non-empty subset of the nodes, which is a proper subset if there are several.
fn side(nodes: u32, rng: &mut Rng) -> BTreeSet<NodeId> {
    let mut side: BTreeSet<NodeId> = (1..=nodes).filter(|_| rng.one_in(2)).collect();
    if side.is_empty() || side.len() == nodes as usize {
        side = BTreeSet::from([one_node(nodes, rng)]);
    }
    side
}

fn links(nodes: u32) -> impl Iterator<Item = Link> {
    (1..=nodes).flat_map(move |a| (1..=nodes).map(move |b| (a, b))).filter(|(a, b)| a != b)
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: Extent = Extent { nodes: 3, partitions: 4, groups: false };

    fn all() -> BTreeSet<Kind> {
        Kind::ALL.into()
    }

    #[test]
    fn plan_is_determined_by_the_seed() {
        let time = Duration::from_secs(60);
        assert_eq!(draw(7, time, THREE, &all()), draw(7, time, THREE, &all()));
        assert_ne!(draw(7, time, THREE, &all()), draw(8, time, THREE, &all()));
    }

    #[test]
    fn faults_end_in_time_and_never_overlap_in_their_lane() {
        for seed in 0..200 {
            let steps = draw(seed, Duration::from_secs(60), THREE, &all());
            for lane in [false, true] {
                let mut free = Duration::ZERO;
                for step in steps.iter().filter(|step| step.fault.kind().needs_links() == lane) {
                    assert!(free <= step.from && step.from < step.to && step.to <= Duration::from_secs(60), "{step:?}");
                    free = step.to;
                }
            }
            for step in &steps {
                match &step.fault {
                    Fault::Kill(nodes) | Fault::Pause(nodes) => assert!(!nodes.is_empty()),
                    Fault::Cut { links, .. } | Fault::Slow { links, .. } => assert!(!links.is_empty()),
                    Fault::Leader(Leads::Partition(partition)) => assert!(*partition < THREE.partitions),
                    Fault::Leader(Leads::Controller) | Fault::Power => {}
                }
            }
        }
    }

    #[test]
    fn leader_nemesis_alternates_targets_every_3_to_8_seconds_then_kills_all_nodes() {
        for seed in 0..100 {
            let mut steps = draw(seed, Duration::from_secs(600), THREE, &[Kind::Leader].into());
            let last = steps.pop().expect("plan is not empty");
            assert_eq!(last.fault, Fault::Kill([1, 2, 3].into()));
            for pair in steps.windows(2) {
                let apart = (pair[1].from - pair[0].from).as_millis();
                assert!((3000..8000).contains(&apart), "seed {seed}: {pair:?}");
                assert!((500..2000).contains(&(pair[0].to - pair[0].from).as_millis()), "seed {seed}: {pair:?}");
                let controller = |step: &Step| step.fault == Fault::Leader(Leads::Controller);
                assert_ne!(controller(&pair[0]), controller(&pair[1]), "seed {seed}: {pair:?}");
            }
            let partitions: BTreeSet<String> = steps.iter().map(|step| step.fault.to_string()).collect();
            assert_eq!(
                partitions.len(),
                1 + THREE.partitions as usize,
                "seed {seed}: every partition and the controller must be targeted"
            );
        }
    }

    #[test]
    fn a_partition_cuts_both_ways_and_one_way_does_not() {
        for seed in 0..100 {
            for step in draw(seed, Duration::from_secs(60), THREE, &[Kind::Partition, Kind::OneWay].into()) {
                let Fault::Cut { kind, links, .. } = step.fault else { panic!("unexpected fault: {step:?}") };
                let both = links.iter().all(|&(a, b)| links.contains(&(b, a)));
                assert_eq!(both, kind == Kind::Partition, "{links:?}");
            }
        }
    }

    #[test]
    fn one_node_has_no_links_to_cut() {
        let steps = draw(1, Duration::from_secs(60), Extent { nodes: 1, ..THREE }, &all());
        assert!(!steps.is_empty() && steps.iter().all(|step| !step.fault.kind().needs_links()));
    }

    #[test]
    fn groups_have_time_without_faults() {
        let steps = draw(1, Duration::from_secs(600), Extent { groups: true, ..THREE }, &all());
        let last = u128::from(GROUP_FAULT_WINDOW_MS) + 9_000;
        let finale = Duration::from_secs(590);
        assert!(steps.len() > 100);
        assert!(
            steps.iter().filter(|it| it.to < finale).all(|it| it.to.as_millis() % u128::from(GROUP_CYCLE_MS) <= last)
        );
    }

    #[test]
    fn a_minute_has_some_of_each_kind() {
        for seed in 0..50 {
            let steps = draw(seed, Duration::from_secs(60), THREE, &all());
            let kinds: BTreeSet<Kind> = steps.iter().map(|step| step.fault.kind()).collect();
            assert_eq!(kinds, all(), "seed {seed}");
        }
    }
}
