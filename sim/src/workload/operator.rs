//! The operator: looks every now and then which brokers ask to become voters of the controller, and admits them. Where brokers began as an
//! older version, it raises the feature level, as soon as that is allowed.

use tidelog_core::client::{CallId, Config, Failure, Operation, Outcome, QuorumMember};
use tidelog_core::id::{DirectoryId, NodeId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::rng::Rng;
use tidelog_core::time::Duration;

use crate::scenario::SECOND;
use crate::workload::program::{Calls, Program, WorkloadContext, another_life};

/// See the module.
#[derive(Debug)]
pub(super) struct Operator {
    config: Config,
    rng: Rng,
    calls: Calls,
    busy: bool,
    /// The feature level is still to be raised to this one.
    upgrades: Option<FeatureLevel>,
}

impl Operator {
    pub(super) fn new(mut config: Config, rng: Rng, upgrades: Option<FeatureLevel>) -> Self {
        config.request_timeout = Duration::from_millis(2_000);
        config.delivery_timeout = Duration::from_millis(4_000);
        Self { config, rng, calls: Calls::default(), busy: false, upgrades }
    }

    fn ask(&mut self, operation: Operation, desk: &mut WorkloadContext<'_>) {
        self.busy = true;
        desk.calls.push((self.calls.mint(), operation));
    }

    fn rest(&mut self, desk: &mut WorkloadContext<'_>) {
        self.busy = false;
        desk.wake = Some(desk.now + self.rng.between(SECOND / 2, 3 * SECOND));
    }
}

impl Program for Operator {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if self.busy {
            return;
        }
        let raise = self.upgrades.filter(|_| self.rng.per_mille(500)).map(|level| Operation::Upgrade { level });
        self.ask(raise.unwrap_or(Operation::DescribeQuorum), desk);
    }

    fn completed(&mut self, _call: CallId, result: Result<Outcome, Failure>, desk: &mut WorkloadContext<'_>) {
        self.upgrades = self.upgrades.filter(|_| !matches!(result, Ok(Outcome::Upgraded)));
        let Ok(Outcome::Quorum { members, .. }) = result else {
            return self.rest(desk);
        };
        // Now this one, now that: a broker that cannot be admitted does not keep others from it.
        let asks = |member: &&QuorumMember| !member.voter && member.end.is_none();
        let asking = members.iter().filter(asks).filter(|member| member.directory != DirectoryId::ZERO);
        let asking = self.rng.pick(&asking.collect::<Vec<_>>()).copied();
        match asking.and_then(|member| Some((u32::try_from(member.node).ok()?, member.directory))) {
            Some((node, directory)) => self.ask(Operation::Admit { node: NodeId(node), directory }, desk),
            None => self.rest(desk),
        }
    }

    fn restarted(&mut self, life: u64) -> Config {
        self.busy = false;
        another_life(&self.config, life)
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        // It goes on for as long as the run does; a broker that it forgot is noticed when brokers are looked at.
        self.upgrades.is_none()
    }

    fn waiting_for(&self) -> String {
        "the feature level to be raised".to_owned()
    }
}
