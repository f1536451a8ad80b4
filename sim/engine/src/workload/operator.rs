//! Acts as the cluster's operator. It periodically describes the controller quorum and admits brokers that have applied
//! to become voters. In an upgrade run, it also raises the feature level as soon as all brokers support it.

use tidelog_client::{CallId, Config, Failure, Operation, Outcome, QuorumMember};
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::scenario::SECOND;
use crate::workload::program::{Calls, Program, WorkloadContext, config_for_incarnation};

#[derive(Debug)]
pub(super) struct Operator {
    config: Config,
    rng: Rng,
    calls: Calls,
    busy: bool,
    /// The feature level to upgrade to, until the upgrade succeeds.
    target_level: Option<FeatureLevel>,
}

impl Operator {
    pub(super) fn new(mut config: Config, rng: Rng, target_level: Option<FeatureLevel>) -> Self {
        config.request_timeout = Duration::from_millis(2_000);
        config.delivery_timeout = Duration::from_millis(4_000);
        Self { config, rng, calls: Calls::default(), busy: false, target_level }
    }

    fn call_client(&mut self, operation: Operation, cx: &mut WorkloadContext<'_>) {
        self.busy = true;
        cx.calls.push((self.calls.next_id(), operation));
    }

    fn sleep(&mut self, cx: &mut WorkloadContext<'_>) {
        self.busy = false;
        cx.wake = Some(cx.now + self.rng.between(SECOND / 2, 3 * SECOND));
    }
}

impl Program for Operator {
    fn label(&self) -> String {
        "operator".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.busy {
            return;
        }
        let raise = self.target_level.filter(|_| self.rng.per_mille(500)).map(|level| Operation::Upgrade { level });
        self.call_client(raise.unwrap_or(Operation::DescribeQuorum), cx);
    }

    fn completed(&mut self, _call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.target_level = self.target_level.filter(|_| !matches!(result, Ok(Outcome::Upgraded)));
        let Ok(Outcome::Quorum { members, .. }) = result else {
            return self.sleep(cx);
        };
        // Pick at random, so that a broker that cannot be admitted does not block the others.
        let is_applicant = |member: &&QuorumMember| !member.voter && member.end.is_none();
        let applicant = members.iter().filter(is_applicant).filter(|member| member.directory != DirectoryId::ZERO);
        let applicant = self.rng.pick(&applicant.collect::<Vec<_>>()).copied();
        match applicant.and_then(|member| Some((u32::try_from(member.node).ok()?, member.directory))) {
            Some((node, directory)) => self.call_client(Operation::Admit { node: NodeId(node), directory }, cx),
            None => self.sleep(cx),
        }
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.busy = false;
        config_for_incarnation(&self.config, incarnation)
    }

    fn drain(&mut self) {
        // All brokers now run the newest version. A cluster that forms only now starts above an older target.
        self.target_level = self.target_level.and(Some(FeatureLevel::NEWEST));
    }

    fn idle(&self) -> bool {
        // The operator runs until the end. The final checks of the brokers detect one that was never admitted.
        self.target_level.is_none()
    }

    fn waiting_for(&self) -> String {
        "the feature level to be raised".to_owned()
    }
}
