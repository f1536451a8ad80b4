//! Scenarios with a chosen number of brokers and chosen workloads.

use super::Scenario;

/// The most brokers in a run.
pub(crate) const BROKERS_MAX: u32 = 9;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Workload {
    Basic,
    Groups,
    Compaction,
    TopicChanges,
    RawProducers,
    RareRequests,
    Transactions,
    Connect,
    Security,
    ConnectCluster,
}

const WORKLOADS: [(Workload, &str, &str); 10] = [
    (Workload::Basic, "basic", "Producers, and consumers without a group. Every run has them."),
    (Workload::Groups, "groups", "Consumer groups whose members join, leave, stall and commit offsets."),
    (Workload::Compaction, "compaction", "A compacted topic whose keys are overwritten, deleted and read back."),
    (Workload::TopicChanges, "topic-changes", "Retention, altered configs, new partitions and DeleteRecords."),
    (Workload::RawProducers, "raw-producers", "Idempotent producers that repeat, skip and reorder batches."),
    (Workload::RareRequests, "rare-requests", "Requests that ordinary clients seldom send."),
    (Workload::Transactions, "transactions", "Transactional producers and read_committed consumers."),
    (Workload::Connect, "connect", "A standalone Connect worker with a source and a sink."),
    (Workload::Security, "security", "Tenants and intruders on a SASL listener, while users, ACLs and quotas change."),
    (Workload::ConnectCluster, "connect-cluster", "Distributed Connect workers and their REST API."),
];

/// Constraints on the scenarios that seeds expand to. The default has none.
#[derive(Clone, Default, Debug)]
pub struct Shape {
    pub(super) brokers: Option<u32>,
    /// If this is empty, the seed chooses the workloads.
    workloads: Vec<Workload>,
}

impl Shape {
    /// Creates a shape with this many brokers and exactly these [workloads](Shape::workloads). The seed chooses the
    /// number of brokers if it is `None`, and the workloads if there are none.
    ///
    /// # Errors
    ///
    /// Returns a message for the user if the simulator does not support the number, a name or the combination.
    pub fn new(brokers: Option<u32>, workloads: &[String]) -> Result<Self, String> {
        if let Some(brokers) = brokers.filter(|brokers| !(1..=BROKERS_MAX).contains(brokers)) {
            return Err(format!("invalid number of brokers {brokers}: it must be between 1 and {BROKERS_MAX}"));
        }
        let parse = |name: &String| {
            let known = WORKLOADS.iter().find(|(_, known, _)| known == name).map(|(workload, ..)| *workload);
            known.ok_or_else(|| {
                format!(
                    "unknown workload {name:?}; the workloads are {}",
                    WORKLOADS.map(|(_, name, _)| name).join(", ")
                )
            })
        };
        let workloads = workloads.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let has = |workload| workloads.contains(&workload);
        if has(Workload::ConnectCluster) && (has(Workload::Connect) || has(Workload::Transactions)) {
            return Err("connect-cluster cannot be combined with connect or transactions; remove one".to_owned());
        }
        Ok(Self { brokers, workloads })
    }

    /// Expands a seed into a scenario of this shape. For the default shape, that is [`Scenario::draw`].
    pub fn draw(&self, seed: u64) -> Scenario {
        Scenario::draw_shaped(seed, self)
    }

    /// Returns the name and description of each workload.
    pub fn workloads() -> Vec<(&'static str, &'static str)> {
        WORKLOADS.iter().map(|(_, name, description)| (*name, *description)).collect()
    }

    /// Whether a run has `workload`, given the choice of its seed.
    pub(super) fn has(&self, workload: Workload, drawn: bool) -> bool {
        if self.workloads.is_empty() { drawn } else { self.workloads.contains(&workload) }
    }

    /// Whether a run may start with older brokers, which do not support every workload.
    pub(super) fn allows_upgrade(&self) -> bool {
        self.workloads.is_empty()
    }
}
