//! Runs MirrorMaker 2's source and checkpoint connectors, on a standalone worker or on distributed ones.
//!
//! The cluster is both the source and the target: each copy has the prefix [`ALIAS`]. The mirror copies a topic of its
//! own, which has committed and aborted transactions, and the topics of all other workloads. It also translates the
//! offsets of their groups. The workers, tasks and connectors are the production code.
//!
//! After the faults, a verifier reads all topics and applies the rules of [`copies`].

mod copies;
mod host;
mod process;
mod settings;
mod verifier;
mod writer;

use tidelog_protocol::rng::Rng;

use crate::random::streams;
use crate::scenario::Scenario;
use crate::workload::program::Tuning;
use crate::workload::program::{Program, client_config};
use crate::workload::shared_topics::workload_topics;
use crate::workload::topic_names::MIRRORED_TOPIC;

/// The alias of the source cluster. Copies may hold transaction markers, so it has the prefix of such topics.
pub(crate) const ALIAS: &str = "txn-mirror";
pub(in crate::workload) const CLIENT_ID: &str = "mirror";
pub(in crate::workload) const WORKER_GROUP: &str = "mirror-workers";
pub(in crate::workload) const SYNCS_TOPIC: &str = "mm2-offset-syncs.txn-mirror.internal";
const CHECKPOINTS_TOPIC: &str = "txn-mirror.checkpoints.internal";
/// The group whose offsets in [`MIRRORED_TOPIC`] the verifier advances.
const GROUP: &str = "mirrored";
/// The partition count of [`MIRRORED_TOPIC`].
const PARTITIONS: usize = 2;

fn copy_of(topic: &str) -> String {
    format!("{ALIAS}.{topic}")
}

/// Returns the topics to copy. A topic that limits timestamps is left out, because its copy would reject old records.
fn source_topics(scenario: &Scenario) -> Vec<String> {
    let plain = scenario.topics.iter().filter(|topic| !topic.bounds_times()).map(|topic| topic.name.clone());
    let others = workload_topics(scenario).into_iter().filter(|topic| topic != MIRRORED_TOPIC);
    plain.chain(others).chain([MIRRORED_TOPIC.to_owned()]).collect()
}

/// Creates the client that hosts the workers, the writer of the mirror's own topic, and the verifier.
pub(in crate::workload) fn programs(scenario: &Scenario, tuning: &Tuning) -> Vec<Box<dyn Program>> {
    let Some(spec) = scenario.variations.mirror else { return Vec::new() };
    let client = |name, nth| {
        let mut rng = Rng::stream(scenario.seed, &[streams::MIRROR, nth]);
        (client_config(scenario, name, &mut rng), rng)
    };
    vec![
        Box::new(host::Host::new(settings::Setup::new(scenario, spec, tuning), client(CLIENT_ID, 1))),
        writer::workload(scenario, spec, client("mirror-writer", 2)),
        verifier::workload(scenario, spec, client("mirror-verifier", 3)),
    ]
}
