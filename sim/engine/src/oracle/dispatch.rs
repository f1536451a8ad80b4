//! Calls the hooks of all registered oracles, and merges their findings.

use tidelog_broker::backup::Backup;
use tidelog_broker::broker::Broker;
use tidelog_properties::{DetailedViolation, Details};
use tidelog_protocol::id::{ConnId, NodeId, Offset};

use super::Registered;
use super::ablation::Without;
use super::findings::Findings;
use super::hooks::{Context, Oracle, Run};
use super::restores::RestoresOracle;
use super::transaction_requests::TransactionRequests;
use crate::disturbances::Disturbance;
use crate::report::verdict::Verdict;
use crate::scenario::Scenario;

/// Defines `Registered`, a struct with one field for each oracle.
///
/// Some hooks run several times per broker step. With concrete field types the compiler removes the calls of the
/// default hooks, which it cannot do for a list of boxed oracles.
macro_rules! register {
    ($($name:ident: $oracle:ty,)*) => {
        struct Registered {
            $($name: $oracle,)*
        }

        impl Registered {
            fn new(scenario: &crate::scenario::Scenario) -> Self {
                Self { $($name: Oracle::new(scenario),)* }
            }

            /// Returns the name and the rules of each oracle.
            fn rule_sets() -> Vec<(&'static str, &'static str)> {
                vec![$((stringify!($name), <$oracle>::rules()),)*]
            }

            #[inline(always)]
            fn for_each(&mut self, mut hook: impl FnMut(&mut dyn Oracle)) {
                $(hook(&mut self.$name);)*
            }

            #[inline]
            fn is_clean(&self) -> bool {
                $(self.$name.is_clean())&&*
            }

            fn violations(&self) -> Vec<tidelog_properties::DetailedViolation> {
                [$(self.$name.violations(),)*].into_iter().flatten().collect()
            }
        }
    };
}
pub(super) use register;

/// The oracles of one run, and their findings.
pub(crate) struct Oracles {
    registered: Registered,
    /// The world reports the results of its own checks here too.
    pub(crate) findings: Findings,
    pub(crate) transactions: TransactionRequests,
    without: Without,
}

impl Oracles {
    pub(crate) fn new(scenario: &Scenario, without: Without) -> Self {
        Self {
            registered: Registered::new(scenario),
            findings: Findings::default(),
            transactions: TransactionRequests::default(),
            without,
        }
    }

    /// Calls a hook about broker `node` on every oracle.
    #[inline(always)]
    pub(crate) fn notify(&mut self, now: u64, node: NodeId, hook: impl Fn(&mut dyn Oracle, &mut Context<'_>)) {
        let mut cx = Context { now, node, findings: &mut self.findings };
        self.registered.for_each(|oracle| hook(oracle, &mut cx));
    }

    /// Calls a hook about the whole run on every oracle.
    pub(crate) fn notify_run(&mut self, run: &Run<'_>, hook: impl Fn(&mut dyn Oracle, &Run<'_>, &mut Findings)) {
        self.registered.for_each(|oracle| hook(oracle, run, &mut self.findings));
    }

    /// Disables more oracles or rules.
    pub(crate) fn disable(&mut self, names: &[&str]) {
        self.without.extend(Without::new(names).expect("the names are those of oracles or rules"));
    }

    /// Disables every oracle but those with these names.
    pub(crate) fn disable_all_except(&mut self, kept: &[&str]) {
        self.disable(&super::rule_sets().map(|(name, _)| name).filter(|name| !kept.contains(name)).collect::<Vec<_>>());
    }

    /// Disables every oracle.
    pub(crate) fn disable_all(&mut self) {
        self.disable_all_except(&[]);
    }

    /// Whether no rule and no fault is disabled.
    pub(crate) fn all_enabled(&self) -> bool {
        self.without.is_empty()
    }

    /// Whether an enabled rule has been violated.
    pub(crate) fn has_findings(&self) -> bool {
        let any = !self.findings.as_slice().is_empty() || !self.registered.is_clean();
        any && (self.all_enabled() || self.enabled_findings().next().is_some())
    }

    /// Whether an enabled rule other than a liveness rule has been violated.
    pub(crate) fn has_safety_findings(&self) -> bool {
        self.has_findings() && self.enabled_findings().any(|(verdict, _)| verdict != Verdict::Liveness)
    }

    /// Returns the findings of enabled rules: first the violations that the oracles collected, then the reported ones.
    pub(crate) fn enabled_findings(&self) -> impl Iterator<Item = (Verdict, DetailedViolation)> {
        let collected = self.registered.violations().into_iter().map(|it| (Verdict::Invariant, it));
        let all = collected.chain(self.findings.as_slice().iter().cloned());
        all.filter(|(_, finding)| self.without.is_enabled(finding.kind))
    }

    /// Whether a broker's report of the cluster's state was wrong at the last progress check.
    pub(crate) fn has_wrong_reports(&self) -> bool {
        self.registered.isr.has_mistakes() && self.without.is_enabled("wrong-cluster-state")
    }

    /// Describes the work that tiered storage has not finished.
    pub(crate) fn unsettled_tiering(&self, run: &Run<'_>) -> Option<Details> {
        self.registered.tiering.unsettled(run)
    }

    /// Checks that the object store alone yields the committed records.
    pub(crate) fn check_restores(&mut self, run: &Run<'_>) {
        self.registered.tiering.check_restores(run, &mut self.findings);
    }

    /// Returns the offset below which a topic with one partition lists records that neither tier has.
    pub(crate) fn unreadable_below(&self, run: &Run<'_>, topic: &str) -> Option<Offset> {
        self.registered.tiering.unreadable_below(run, topic)
    }

    /// Returns the offset below which the replaced replicas of a topic may have no records on their disks.
    pub(crate) fn replaced_local_start(&self, topic: &str) -> i64 {
        self.registered.tiering.replaced_local_start(topic)
    }

    /// Returns the last instant at which exactly the entries of a backup were committed, unless there was none.
    pub(crate) fn last_instant_of(&self, backup: &Backup) -> Option<u64> {
        self.registered.backups.last_instant_of(backup)
    }

    pub(crate) fn restores(&mut self) -> &mut RestoresOracle {
        &mut self.registered.restores
    }

    /// Returns the revocation and the quota that apply to a connection of an account.
    pub(crate) fn restrictions(
        &self,
        node: NodeId,
        broker: &Broker,
        conn: ConnId,
        user: &'static str,
    ) -> [Option<Disturbance>; 2] {
        self.registered.access.restrictions(node, broker, conn, user)
    }

    /// Removes the findings of disabled rules.
    pub(crate) fn retain_enabled(&self, findings: &mut Vec<(Verdict, DetailedViolation)>) {
        findings.retain(|(_, finding)| self.without.is_enabled(finding.kind));
    }
}
