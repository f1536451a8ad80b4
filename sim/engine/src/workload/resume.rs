//! The operator who resumes a restored cluster, as `tidelog backup resume` does.

use tidelog_client::{Config, Operation, PartitionOperation};

use super::process::{Process, Workload};
use crate::disturbances::Disturbance;

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

/// Creates the operator, who begins at the virtual time `at`.
pub(crate) fn workload(config: Config, at: u64) -> Box<Workload> {
    Workload::new("restore operator", config, (), async move |(), process| resume(&process, at).await)
}

async fn resume(process: &Process, at: u64) {
    process.waits_for("the restored cluster to resume");
    process.wait(at.saturating_sub(process.time())).await;
    let change = PartitionOperation::AlterClusterConfigs(vec![("tidelog.restore.paused".to_owned(), None)]);
    while process.call(Operation::Partitions(Box::new(change.clone()))).await.is_err() {
        process.wait(RETRY_BACKOFF).await;
    }
    process.with(|cx| {
        cx.disturbances.end(Disturbance::RestorePause, cx.now);
        cx.shared.count_work("restored_cluster_resumed", 1);
    });
}
