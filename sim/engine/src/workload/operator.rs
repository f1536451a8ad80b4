//! Acts as the cluster's operator. It periodically describes the controller quorum and admits brokers that have applied
//! to become voters. In an upgrade run, it also raises the feature level as soon as all brokers support it.

use tidelog_client::{Config, Operation, Outcome};
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::process::{Process, Workload};
use crate::scenario::SECOND;

/// Creates the operator. It runs until the end, but the run waits only for the upgrade. The final checks of the brokers
/// detect one that was never admitted.
pub(super) fn workload(mut config: Config, rng: Rng, target_level: Option<FeatureLevel>) -> Box<Workload> {
    config.request_timeout = Duration::from_millis(2_000);
    config.delivery_timeout = Duration::from_millis(4_000);
    let workload = Workload::new("operator", config, Operator { rng, target_level }, Operator::run);
    if target_level.is_some() { workload } else { workload.in_background() }
}

struct Operator {
    rng: Rng,
    /// The feature level to upgrade to, until the upgrade succeeds.
    target_level: Option<FeatureLevel>,
}

impl Operator {
    async fn run(&mut self, process: Process) {
        process.waits_for("the feature level to be raised");
        loop {
            match self.target_level {
                Some(level) if self.rng.per_mille(500) => self.upgrade(&process, level).await,
                _ => self.admit_applicant(&process).await,
            }
            process.rest(self.rng.between(SECOND / 2, 3 * SECOND)).await;
        }
    }

    async fn upgrade(&mut self, process: &Process, target: FeatureLevel) {
        // After the faults, all brokers run the newest version. A cluster that forms only then starts above an older
        // target.
        let level = if process.is_draining() { FeatureLevel::NEWEST } else { target };
        if process.call(Operation::Upgrade { level }).await.is_ok() {
            self.target_level = None;
            process.set_unfinished(false);
        }
    }

    async fn admit_applicant(&mut self, process: &Process) {
        let Ok(Outcome::Quorum { mut members, .. }) = process.call(Operation::DescribeQuorum).await else { return };
        members.retain(|member| !member.voter && member.end.is_none() && member.directory != DirectoryId::ZERO);
        // Pick at random, so that a broker that cannot be admitted does not block the others.
        if let Some(applicant) = self.rng.pick(&members)
            && let Ok(node) = u32::try_from(applicant.node)
        {
            let _ = process.call(Operation::Admit { node: NodeId(node), directory: applicant.directory }).await;
        }
    }
}
