//! Fills disks and restarts brokers on them, and checks that a broker that has run on the disk before recovers without
//! free space.

use tidelog_core::disk::DiskSpace;
use tidelog_core::effect::Input;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_properties::{Details, Fact};

use super::{Phase, SimEvent, World};
use crate::report::invariants;

/// Election timeouts that the broker has to resume the work that needs no disk space.
const ELECTIONS: u64 = 12;
/// Time with free space after which a broker has reserved the files that it needs to start on a full disk, in
/// microseconds.
const PREPARED_AFTER: u64 = 1_500_000;
/// How long a broker may treat its volume as full after it last was, in microseconds.
const FULL_LINGERS: u64 = 1_000_000;

impl World {
    /// Makes a broker's disk full until `until`, or until all faults end.
    pub(super) fn set_full_until(&mut self, broker_index: u32, until: u64) {
        let host = &mut self.hosts[broker_index as usize];
        if let Some(volume) = &mut host.volume {
            volume.fill(&host.disk, until);
        }
        self.expect_full_until(broker_index, until);
    }

    /// Reports the free space of a volume to its broker if it has changed. Until a while after the volume was nearly
    /// full, or `refused` an operation, the oracles allow what they allow on a full disk.
    pub(super) fn measure_volume(&mut self, broker_index: u32, refused: bool) {
        let host = &mut self.hosts[broker_index as usize];
        let Some(volume) = &mut host.volume else { return };
        let space = DiskSpace::new(volume.spec.bytes, volume.free(&host.disk, self.now));
        let has_changed = volume.reported.replace(space) != Some(space);
        let incarnation = host.incarnation;
        let until = host.full_until.max(self.now + FULL_LINGERS);
        if refused || space.usable_bytes < host.config.settings.journal_file_bytes {
            self.tally.mark("volume_nearly_full");
            self.expect_full_until(broker_index, until);
        }
        if has_changed {
            self.deliver(broker_index, incarnation, Input::DiskSpace(space));
        }
    }

    fn expect_full_until(&mut self, broker_index: u32, until: u64) {
        self.hosts[broker_index as usize].full_until = until;
        let until = until.min(self.scenario.chaos);
        self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_disk_full(cx, until));
    }

    /// Makes a broker's disk full for `lasts` microseconds, and kills the broker `times` times in that period, starting
    /// now.
    pub(super) fn fill_and_restart(&mut self, broker_index: u32, down: u64, lasts: u64, times: u32) {
        let now = self.now;
        let host = &mut self.hosts[broker_index as usize];
        let ran =
            host.recovered_incarnation == host.incarnation && host.is_healthy_since(now.saturating_sub(PREPARED_AFTER));
        host.prepared |= ran && host.full_until <= host.booted_at && now >= PREPARED_AFTER;
        let until = host.full_until.max(now.saturating_add(lasts));
        self.set_full_until(broker_index, until);
        for nth in 0..u64::from(times) {
            let at = now.saturating_add(lasts / u64::from(times.max(1)) * nth);
            self.queue.push(at, SimEvent::FullKill { broker_index, down });
        }
    }

    pub(super) fn kill_on_full_disk(&mut self, broker_index: u32, down: u64) {
        let host = &self.hosts[broker_index as usize];
        if self.phase != Phase::Faults || host.process.is_none() || host.full_until <= self.now {
            return;
        }
        self.tally.fault("full_kill");
        self.add_to_timeline(
            Some(broker_index),
            format!("fault: broker {} is killed while its disk is full", broker_index + 1),
        );
        let incarnation = self.end_process(broker_index, false);
        self.queue.push(self.now.saturating_add(down), SimEvent::Restart { broker_index, incarnation });
    }

    fn full_start_timeout(&self) -> u64 {
        ELECTIONS * u64::from(self.scenario.settings().election_ticks_max) * self.scenario.sizes.tick
    }

    /// Schedules a check for a starting broker whose disk will still be full at the deadline.
    pub(super) fn schedule_full_start_check(&mut self, broker_index: u32, incarnation: u64) {
        let host = &self.hosts[broker_index as usize];
        let at = self.now.saturating_add(self.full_start_timeout());
        if host.prepared && host.full_until > at {
            self.queue.push(at, SimEvent::FullCheck { broker_index, incarnation });
        }
    }

    /// Checks that a broker started on a full disk has recovered and, if no other fault interfered, has found its
    /// leaders.
    pub(super) fn check_full_start(&mut self, broker_index: u32, incarnation: u64) {
        let host = &self.hosts[broker_index as usize];
        let since = host.booted_at;
        let any_disk_damaged = self.hosts.iter().any(|host| host.corrupted || host.wiped > 0);
        if host.incarnation != incarnation
            || self.phase != Phase::Faults
            || !host.is_healthy_since(since)
            || any_disk_damaged
        {
            return;
        }
        let Some(process) = &host.process else { return };
        self.tally.fault("full_start_judged");
        let status = process.broker.status();
        if host.recovered_incarnation != incarnation {
            let problem = format!("it is still waiting for {}", status.waiting_for);
            return self.report_full_start(broker_index, &problem);
        }
        let all_healthy = self.hosts.iter().all(|host| host.is_healthy_since(since));
        if !all_healthy || self.network_faults_until > since {
            return;
        }
        let leaderless =
            status.groups.iter().find(|group| group.group == RaftGroupId::CONTROLLER && group.leader.0 == 0);
        if leaderless.is_some() {
            return self.report_full_start(broker_index, "it has not found the controller");
        }
        // A single broker needs no peer to serve its partitions.
        let not_serving = status.groups.iter().find(|group| !group.serving && self.scenario.brokers == 1);
        if let Some(group) = not_serving {
            let problem = format!("{} has no active leader", invariants::group_name(group.group));
            self.report_full_start(broker_index, &problem);
        }
    }

    fn report_full_start(&mut self, broker_index: u32, problem: &str) {
        let (node, millis) = (NodeId(broker_index + 1), self.full_start_timeout() / 1_000);
        let message = format!("Broker {node} was restarted on a full disk, and after {millis} ms {problem}.");
        let details = Details::new(format!("the broker starts from its reserved files within {millis} ms"), problem)
            .fact(Fact::broker(self.hosts[broker_index as usize].booted_at, node, "starts on a full disk"))
            .fact(Fact::broker(self.now, node, format!("misses the deadline: {problem}")));
        self.oracles.findings.liveness("full-start", node, message, details);
    }
}
