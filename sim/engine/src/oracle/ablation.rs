//! Ablation: runs with some faults or oracles disabled, to find out which bugs depend on them.

use std::collections::BTreeSet;

use super::rule_sets;
use crate::scenario::plan::{Fault, Plan};
use crate::scenario::{Scenario, Variations};

/// The kinds of faults: scheduled ones ([`crate::scenario::plan::Fault::kind`]) and those triggered by events.
const FAULTS: &str = "kill power_loss blackout partition storm disk_stall pause reset clog disk_error clock_jump wipe stop \
         rolling_restart disk_full full_start clock_leap bit_rot client_kill version targeted-crash kept_message \
         bad_piece bad_read wrong_list duplicate_message late_message clock_glitch skipped_sequences slow_deletion trial \
    delayed_request stale_marker transaction_crash worker_kill worker_stop worker_pause worker_partition \
    server_kill server_pause server_partition lost_response registry_outage step_crash store_damage store_full \
    query_failure \
    held_operation damaged_read lasting_fault worker_suspension worker_clock_jump \
    address_change metadata_delay disk_replaced broker_lost acquisition_fault perturbation brokers_given_up \
    controllers_lost store_delay store_error store_hold store_damaged_response \
    store_outage own_store lifecycle_deletion damaged_upload outdated_store foreign_count \
    bad_lookup new_ip stalled_read delayed_verification bad_envelope bad_memory rotten_object disk_damage total_loss \
    backup_object backup_unmounted commit_point";

/// The kinds of faults and the oracle rules that are disabled in a run.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Without(BTreeSet<&'static str>);

impl Without {
    /// Disables the named faults, oracles and rules.
    ///
    /// # Errors
    ///
    /// Returns a message that lists the valid names if a name is unknown.
    pub fn new(names: &[impl AsRef<str>]) -> Result<Self, String> {
        let mut without = BTreeSet::new();
        for name in names.iter().map(AsRef::as_ref) {
            let mut single = FAULTS.split(' ').chain(rule_sets().flat_map(|(_, rules)| rules.split(' ')));
            let rules = rule_sets().find(|(oracle, _)| *oracle == name).map(|(_, rules)| rules);
            let Some(expanded) = rules.or_else(|| single.find(|known| *known == name)) else {
                let known = Self::names().collect::<Vec<_>>().join(", ");
                return Err(format!(
                    "cannot disable `{name}`: expected a rule as shown in brackets in a failure report, or \
                         one of {known}"
                ));
            };
            without.extend(expanded.split(' '));
        }
        Ok(Self(without))
    }

    pub(crate) fn all_faults() -> Self {
        Self(FAULTS.split(' ').collect())
    }

    /// The names of all oracles and all kinds of faults.
    pub fn names() -> impl Iterator<Item = &'static str> {
        rule_sets().map(|(oracle, _)| oracle).chain(FAULTS.split(' '))
    }

    /// Whether the rule `property` is enabled.
    pub fn is_enabled(&self, property: &str) -> bool {
        !self.0.contains(property)
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Whether any kind of fault is disabled.
    pub fn has_faults(&self) -> bool {
        FAULTS.split(' ').any(|fault| self.0.contains(fault))
    }

    /// Whether nothing is disabled.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the disabled faults from a scenario and its plan.
    pub fn remove_faults(&self, scenario: &mut Scenario, plan: &mut Plan) {
        plan.faults.retain(|timed| !self.0.contains(timed.fault.kind()));
        // These faults are triggered by events, so they are not in the plan.
        if self.0.contains("targeted-crash") {
            scenario.rates.targeted_crash = 0;
        }
        if self.0.contains("kept_message") {
            scenario.held = 0;
        }
        if self.0.contains("bad_piece") {
            scenario.bad_pieces = 0;
        }
        scenario.wrong_list &= !self.0.contains("wrong_list");
        if self.0.contains("clock_glitch") {
            scenario.groups.iter_mut().for_each(|group| group.glitch = 0);
            scenario.changes.iter_mut().for_each(|changes| changes.glitch = 0);
        }
        if self.0.contains("skipped_sequences") {
            scenario.producers.iter_mut().for_each(|producer| producer.skips = 0);
        }
        if self.0.contains("slow_deletion") {
            scenario.patience.slow_deletions = 0;
        }
        if self.0.contains("trial") {
            scenario.trials = 0;
        }
        if let Some(spec) = &mut scenario.variations.transactions {
            spec.clock_shift &= !self.0.contains("clock_jump");
            spec.delayed_verifications &= !self.0.contains("delayed_verification");
            let faults = [
                ("delayed_request", &mut spec.delayed_requests),
                ("stale_marker", &mut spec.stale_markers),
                ("transaction_crash", &mut spec.crashes),
                ("disk_full", &mut spec.full_disks),
            ];
            faults.into_iter().filter(|(name, _)| self.0.contains(name)).for_each(|(_, rate)| *rate = 0);
        }
        if let Some(spec) = &mut scenario.variations.connect_cluster {
            let faults = [
                ("delayed_request", &mut spec.delayed_requests),
                ("worker_kill", &mut spec.kills),
                ("worker_kill", &mut spec.late_statuses),
                ("worker_stop", &mut spec.stops),
                ("worker_pause", &mut spec.pauses),
                ("worker_partition", &mut spec.partitions),
                ("worker_suspension", &mut spec.suspensions),
                ("worker_clock_jump", &mut spec.clock_jumps),
            ];
            faults.into_iter().filter(|(name, _)| self.0.contains(name)).for_each(|(_, rate)| *rate = 0);
        }
        self.remove_scaling_faults(&mut scenario.variations);
        self.remove_store_faults(&mut scenario.variations);
        self.remove_aimed_faults(&mut scenario.variations);
        self.remove_server_faults(&mut scenario.variations);
        let storms = plan
            .faults
            .iter_mut()
            .filter_map(|timed| if let Fault::Storm { weather, .. } = &mut timed.fault { Some(weather) } else { None });
        for weather in storms.chain([&mut scenario.weather]) {
            if self.0.contains("duplicate_message") {
                weather.duplicate = 0;
            }
            if self.0.contains("late_message") {
                weather.late = 0;
            }
        }
    }

    fn remove_server_faults(&self, variations: &mut Variations) {
        // These faults have one rate, so each name disables them all.
        if ["server_kill", "server_pause", "server_partition"].iter().any(|name| self.0.contains(name)) {
            variations.registry.iter_mut().for_each(|spec| (spec.faults, spec.absence) = (0, 0));
            variations.proxy.iter_mut().for_each(|spec| spec.faults = 0);
            variations.sql.iter_mut().for_each(|spec| spec.faults = 0);
        }
        if ["step_crash", "store_damage", "store_full", "worker_stop"].iter().any(|name| self.0.contains(name)) {
            variations.sql.iter_mut().for_each(|spec| spec.task_faults = 0);
        }
        if self.0.contains("query_failure") {
            variations.sql.iter_mut().for_each(|spec| spec.restarts = 0);
        }
        if self.0.contains("registry_outage") {
            variations.registry.iter_mut().for_each(|spec| spec.outages = 0);
        }
        if self.0.contains("lost_response") {
            variations.proxy.iter_mut().for_each(|spec| spec.lost_responses = 0);
        }
    }

    fn remove_scaling_faults(&self, variations: &mut Variations) {
        let Some(spec) = &mut variations.scaling else { return };
        let faults = [
            (&["address_change"][..], &mut spec.address_changes),
            (&["metadata_delay"], &mut spec.metadata_delays),
            (&["disk_replaced", "broker_lost"], &mut spec.losses),
            (&["brokers_given_up"], &mut spec.given_up_brokers),
            (&["controllers_lost"], &mut spec.lost_controllers),
        ];
        let is_disabled = |names: &[&str]| names.iter().any(|name| self.0.contains(name));
        faults.into_iter().filter(|(names, _)| is_disabled(names)).for_each(|(_, interval)| *interval = 0);
        spec.wipes_founder &= !is_disabled(&["disk_replaced", "broker_lost"]);
    }

    fn remove_store_faults(&self, variations: &mut Variations) {
        if let Some(spec) = &mut variations.backups {
            let faults = [("backup_object", &mut spec.harms), ("backup_unmounted", &mut spec.unmounts)];
            faults.into_iter().filter(|(name, _)| self.0.contains(name)).for_each(|(_, rate)| *rate = 0);
        }
        let Some(spec) = &mut variations.tiering else { return };
        spec.final_outage &= !self.0.contains("store_outage");
        let faults = [
            ("store_delay", &mut spec.delays),
            ("store_error", &mut spec.errors),
            ("store_hold", &mut spec.holds),
            ("store_damaged_response", &mut spec.damaged_responses),
            ("store_outage", &mut spec.outages),
            ("own_store", &mut spec.own_stores),
            ("lifecycle_deletion", &mut spec.lifecycle_deletions),
            ("rotten_object", &mut spec.rotten_objects),
            ("damaged_upload", &mut spec.damaged_uploads),
            ("outdated_store", &mut spec.outdated_stores),
            ("foreign_count", &mut spec.foreign_counts),
        ];
        faults.into_iter().filter(|(name, _)| self.0.contains(name)).for_each(|(_, rate)| *rate = 0);
    }

    fn remove_aimed_faults(&self, variations: &mut Variations) {
        if let Some(spec) = &mut variations.disk_faults {
            let faults = [
                ("held_operation", &mut spec.hold_interval),
                ("partition", &mut spec.isolations),
                ("damaged_read", &mut spec.damaged_reads),
            ];
            faults.into_iter().filter(|(name, _)| self.0.contains(name)).for_each(|(_, rate)| *rate = 0);
        }
        variations.stalled_reads &= !self.0.contains("stalled_read");
        if self.0.contains("commit_point") {
            variations.aim = None;
        }
        variations.total_loss &= !self.0.contains("total_loss");
        if self.0.contains("disk_damage") {
            variations.damage = None;
        }
        if self.0.contains("perturbation") {
            variations.perturbations.iter_mut().for_each(|spec| (spec.sites, spec.job_time) = (0, 0));
        }
        if let Some(spec) = &mut variations.links {
            let faults = [("bad_lookup", &mut spec.bad_lookups), ("new_ip", &mut spec.new_ips)];
            faults.into_iter().filter(|(name, _)| self.0.contains(name)).for_each(|(_, rate)| *rate = 0);
        }
        if let Some(spec) = &mut variations.bit_flips {
            let faults = [("bad_envelope", &mut spec.envelopes), ("bad_memory", &mut spec.memory)];
            faults.into_iter().filter(|(name, _)| self.0.contains(name)).for_each(|(_, rate)| *rate = 0);
        }
        if self.0.contains("acquisition_fault") {
            variations.share_group.iter_mut().for_each(|spec| spec.acquisition_faults = 0);
        }
        if self.0.contains("lasting_fault") {
            variations.lasting_fault = None;
            variations.connect_cluster.iter_mut().for_each(|spec| spec.lasting_fault = None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oracle_names_and_rules_are_unique() {
        let rules: Vec<&str> = rule_sets().flat_map(|(_, rules)| rules.split(' ')).collect();
        for names in [Without::names().collect(), rules] {
            assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len(), "{names:?}");
        }
    }

    #[test]
    fn only_the_named_faults_and_rules_are_disabled() {
        let mut scenario = Scenario::example();
        (scenario.chaos, scenario.rates.kill, scenario.rates.pause) = (10 * crate::scenario::SECOND, 1, 1);
        let mut plan = Plan::draw(&scenario);
        let kinds = |plan: &Plan| plan.faults.iter().map(|timed| timed.fault.kind()).collect::<BTreeSet<_>>();
        let mut left = kinds(&plan);
        let gone = left.pop_first().expect("the plan has faults");
        let without = Without::new(&[gone, "stuck", "tables"]).expect("the names are valid");
        without.remove_faults(&mut scenario, &mut plan);
        assert_eq!(kinds(&plan), left);
        assert!(!without.is_enabled("stuck") && !without.is_enabled("lost-key") && without.is_enabled("lost-write"));
        assert!(Without::new(&["stuk"]).is_err());
    }

    #[test]
    fn every_counted_fault_or_its_cause_can_be_disabled() {
        let caused_by = |fault| match fault {
            "broker_lost" | "disk_replaced" => "bit_rot",
            "full_kill" | "full_start_judged" => "full_start",
            "slow_change" | "slow_start" => "targeted-crash",
            "unsettled_mark" => "kept_message",
            other => other,
        };
        Without::new(&crate::Tally::fault_names().map(caused_by).collect::<Vec<_>>()).unwrap();
    }

    #[test]
    fn every_planned_fault_and_every_rule_that_catches_a_planted_bug_can_be_disabled() {
        let faults = (1..100).flat_map(|seed| Plan::draw(&Scenario::draw(seed)).faults).map(|timed| timed.fault.kind());
        let rules = include_str!("../../../planted.tsv").lines().filter_map(|line| line.rsplit('\t').next());
        Without::new(&faults.chain(rules.filter(|rule| *rule != "no-panic")).collect::<Vec<_>>()).unwrap();
    }
}
