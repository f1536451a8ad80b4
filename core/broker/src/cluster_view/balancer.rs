//! Runs the [balancer](crate::controller::balance) while this broker is the controller leader.
//!
//! Brokers report their disks and partition sizes only on request. The balancer therefore first plans without them, and
//! requests them only if that shows work. A cluster that needs no move exchanges no reports.

use super::peers::Peers;
use crate::collections::VecMap;
use crate::config::Config;
use crate::controller::balance::{self, Observed, Pause, Plan, Policy, Usage};
use crate::controller::image::{Applied, Image};
use crate::controller::moves::MoveChange;
use crate::id::{Index, NodeId, RaftGroupId, Term};
use crate::level::FeatureLevel;
use crate::peer_protocol::moves::{MoveReports, MovesStatus};
use crate::replica::Replicas;
use crate::slices::scan_pause;
use crate::time::{Duration, Instant};

/// How long a plan that started no move stays valid while the image is unchanged, although disks may have changed.
const REPLAN_AFTER: Duration = Duration::from_secs(2);

/// The balancer on one broker.
#[derive(Default, Debug)]
pub(crate) struct Balancer {
    /// Whether its latest command is pending.
    pub(crate) is_proposing: bool,
    /// The sum of the cluster's partitions over all plans.
    pub(crate) visits: u64,
    leadership: Option<Leadership>,
    /// The boot counter of each fenced broker, and since when it has been fenced. Every broker keeps this, so that the
    /// delay of healing does not start again with each controller leader.
    fenced: VecMap<NodeId, (u64, Instant)>,
}

/// The pause after a plan that could not relieve a disk. Each attempt needs the reports of all brokers.
const RELIEF_INTERVAL: Duration = Duration::from_secs(60);

/// The state of the balancer during one term as controller leader.
#[derive(Debug)]
struct Leadership {
    term: Term,
    /// The brokers that accept replicas, and when the last of them joined or this term began.
    hosts: (Vec<NodeId>, Instant),
    /// The image index and the end of the delay that the latest plan was based on, and its time.
    planned: Option<((Index, bool), Instant)>,
    /// What that plan was based on.
    observed: Observed,
    /// When to look again for a move off a disk that is past its limit.
    next_relief: Instant,
    has_work: bool,
    is_blocked: bool,
    description: String,
}

impl Balancer {
    /// Runs in each gossip round. Returns the changes to submit.
    pub(crate) fn round(
        &mut self,
        now: Instant,
        replicas: &Replicas,
        reports: &MoveReports,
        (peers, without_store): (&Peers, Vec<NodeId>),
        config: &Config,
    ) -> Vec<(RaftGroupId, MoveChange)> {
        let term = replicas.get(RaftGroupId::CONTROLLER).and_then(|controller| controller.raft.serves_in());
        let image = replicas.image().filter(|image| image.level() >= FeatureLevel::SCALING);
        image.into_iter().for_each(|image| self.follow_fencing(image, now));
        let Some((term, image)) = term.zip(image) else {
            self.leadership = None;
            return Vec::new();
        };
        self.leadership.take_if(|leadership| leadership.term != term);
        let leadership = self.leadership.get_or_insert_with(|| Leadership::new(term, now));
        let policy = Policy {
            grows_offsets: config.settings.groups.offsets_replicas == 0,
            grows_transactions: config.settings.transactions.log_replicas == 0,
            placer: config.settings.placer,
            ..Policy::of(image, config.settings.balancer)
        };
        let is_settled = leadership.settled_for(image, now) >= policy.delay;
        let mut observed = Observed { without_store, ..Observed::default() };
        if let Some(delay) = policy.heal_delay {
            let is_silent = |node: &NodeId| *node != config.node && !peers.is_up(*node, config.settings.silence_max());
            observed.silent = image.replica_hosts().filter(is_silent).collect();
            let lost = self.fenced.iter().filter(|(_, (_, since))| now.since(*since) >= delay);
            // A broker that others are in contact with only lacks its link to this one.
            observed.lost = lost.map(|(node, _)| *node).filter(|node| peers.relay_of(*node).is_none()).collect();
        }
        let has_full_disk = now >= leadership.next_relief && reports.iter().any(|(_, it)| it.is_past_disk_limit);
        if leadership.observed != observed || (has_full_disk && !leadership.has_work) {
            leadership.observed = observed;
            leadership.planned = None;
        }
        if self.is_proposing || !leadership.is_plan_due(image, is_settled, now) {
            return Vec::new();
        }
        self.visits += image.partitions() as u64;
        let usage = leadership.has_work.then(|| usage(image, reports)).flatten();
        let plan = balance::plan(image, &policy, is_settled, usage.as_ref(), &leadership.observed);
        leadership.record(&plan, image, &policy);
        leadership.has_work |= has_full_disk && usage.is_none();
        if has_full_disk && usage.is_some() && !plan.has_work {
            leadership.next_relief = now + RELIEF_INTERVAL;
        }
        // Without the reports, the plan is repeated as soon as they have arrived.
        leadership.planned = (usage.is_some() || !leadership.has_work).then_some(((image.applied(), is_settled), now));
        // Moves are cancelled at once, but they start only when the sizes are known.
        let is_due = |change: &MoveChange| usage.is_some() || matches!(change, MoveChange::Cancel { .. });
        plan.changes.into_iter().filter(|(_, change)| is_due(change)).collect()
    }

    /// Handles an applied command. Those that clients can send all the time wait for the pause between plans, and any
    /// other gets a plan in the next round.
    pub(crate) fn command_applied(&mut self, applied: &Applied) {
        let is_routine = matches!(
            applied,
            Applied::TopicCreated { .. }
                | Applied::TopicAltered { .. }
                | Applied::TopicDeleted { .. }
                | Applied::GroupConfigsAltered { .. }
                | Applied::Backup
                | Applied::SecurityAltered(_)
                | Applied::ProducerIds { .. }
        );
        if !is_routine && let Some(leadership) = &mut self.leadership {
            leadership.planned = None;
        }
    }

    fn follow_fencing(&mut self, image: &Image, now: Instant) {
        self.fenced.retain(|node, (boot, _)| image.is_fenced(*node) && image.brokers()[node].boot == *boot);
        for (node, broker) in image.brokers().iter().filter(|(node, _)| image.is_fenced(**node)) {
            self.fenced.get_or_insert_with(*node, || (broker.boot, now));
        }
    }

    /// Adds the balancer's state to this broker's status.
    pub(crate) fn report(&self, status: &mut MovesStatus) {
        if let Some(leadership) = &self.leadership {
            status.balancer.clone_from(&leadership.description);
            status.is_balancer_blocked = leadership.is_blocked;
            status.wants_usage |= leadership.has_work;
        }
    }
}

impl Leadership {
    fn new(term: Term, now: Instant) -> Self {
        let hosts = (Vec::new(), now);
        Self {
            term,
            hosts,
            planned: None,
            observed: Observed::default(),
            next_relief: now,
            has_work: false,
            is_blocked: false,
            description: String::new(),
        }
    }

    /// Returns the time since a broker last joined.
    fn settled_for(&mut self, image: &Image, now: Instant) -> Duration {
        let hosts: Vec<NodeId> = image.replica_hosts().collect();
        let has_joined = hosts.iter().any(|node| self.hosts.0.binary_search(node).is_err());
        self.hosts = (hosts, if has_joined { now } else { self.hosts.1 });
        now.since(self.hosts.1)
    }

    fn is_plan_due(&self, image: &Image, is_settled: bool, now: Instant) -> bool {
        let Some(((index, was_settled), at)) = self.planned else { return true };
        let has_changed = index != image.applied();
        if was_settled != is_settled {
            true
        } else if self.has_work {
            has_changed || now.since(at) >= REPLAN_AFTER
        } else {
            has_changed && now.since(at) >= scan_pause(image.partitions())
        }
    }

    fn record(&mut self, plan: &Plan, image: &Image, policy: &Policy) {
        self.has_work = plan.has_work;
        self.is_blocked = plan.blocked.is_some();
        let is_idle = plan.pause == Some(Pause::Off) && !plan.has_work;
        self.description = if is_idle { String::new() } else { plan.describe(image, policy) };
    }
}

/// Combines the brokers' reports, once every broker that is not fenced has sent one.
fn usage(image: &Image, reports: &MoveReports) -> Option<Usage> {
    let mut usage = Usage::default();
    for node in image.brokers().keys().copied().filter(|node| !image.is_fenced(*node)) {
        let (disk, sizes) = reports.of(node)?.usage.as_ref()?;
        usage.disks.insert(node, *disk);
        usage.sizes.extend(sizes);
    }
    Some(usage)
}
