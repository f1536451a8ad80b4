//! The check that a consumer in a long poll receives new records promptly.

use tidelog_broker::broker::Status;
use tidelog_broker::effect::Input;
use tidelog_properties::{Details, Stamp, Subject};

use super::{FAIL_OVER_ELECTIONS, Liveness, Step};
use crate::oracle::Oracles;
use crate::scenario::{LivenessCheck, SECOND, Target};
use crate::workload;
use crate::world::checks::report_late;
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// Time within which an acknowledged record reaches a waiting consumer, in microseconds.
const DELIVERY_TIMEOUT: u64 = SECOND;
/// Election timeouts until a new consumer has the end offsets of all partitions.
const LISTEN_ELECTIONS: u64 = 4;
/// Downtime of a broker that is stopped while a consumer waits for records, in microseconds.
const LEADER_DOWNTIME: u64 = SECOND / 2;
/// How long the consumer waits before the first record is produced, in microseconds.
const PRODUCE_DELAY: u64 = SECOND / 2;

/// The clients of the check, once the producer has started.
#[derive(Debug)]
pub(super) struct Writing {
    listener: u32,
    prober: usize,
    /// The index of the broker that was stopped to move its leadership.
    moved: Option<u32>,
}

impl Liveness {
    /// Starts the producer once the consumer has a Fetch waiting on a broker.
    pub(super) fn poll_listening(&mut self, cluster: &mut Cluster, listener: u32, moves: Option<Target>) -> bool {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let (since, now) = (self.since, rt.now);
        let listens = clients.all[listener as usize].program.ready();
        if !listens && now > since + rt.election_timeouts(LISTEN_ELECTIONS) {
            let limit = rt.election_timeouts(LISTEN_ELECTIONS);
            report_late(
                rt,
                oracles,
                "listens-late",
                clients
                    .waiting_client(listener as usize)
                    .fact(self.step_fact("A new consumer looks up all end offsets")),
                limit,
                &[],
            );
            return false;
        }
        if listens && now >= since + PRODUCE_DELAY {
            let waiting = |(_, status): &(u32, Option<Status>)| status.as_ref().map_or(0, |it| it.waiting_requests);
            if machines.statuses().iter().map(waiting).sum::<u64>() == 0 {
                // Between two polls, there is briefly no pending Fetch.
                if now < since + 2 * PRODUCE_DELAY {
                    self.step = Step::Listening { listener, moves };
                    return true;
                }
                let problem = "no broker holds the consumer's Fetch request open, although there are no new records";
                let details = Details::new("an empty Fetch waits for fetch.max.wait.ms", problem)
                    .about([Subject::Client(listener.into())])
                    .fact(self.step_fact("A consumer starts to poll at the end of every partition"));
                report_late(rt, oracles, "does-not-wait", details, now - since, &[]);
                return false;
            }
            let prober = clients.all.len();
            // A retired broker cannot be stopped to move its leadership.
            let moved = moves.map(|target| machines.resolve(rt, target));
            let moved = moved.filter(|broker_index| machines[*broker_index].process.is_some());
            if let Some(broker_index) = moved {
                let incarnation = machines[broker_index].incarnation;
                machines[broker_index].stop_requested = Some(LEADER_DOWNTIME);
                machines.deliver(rt, broker_index, incarnation, Input::Stop);
            }
            clients.add(rt, network, workload::liveness_write_probe(&rt.scenario, self.done), 1_000);
            self.enter_step(rt, Step::Writing(Writing { listener, prober, moved }));
        } else {
            self.step = Step::Listening { listener, moves };
        }
        true
    }

    /// Checks that the consumer receives each acknowledged record in time, even if the leader changed.
    pub(super) fn poll_writing(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        oracles: &mut Oracles,
        check: &LivenessCheck,
        writing: Writing,
    ) -> bool {
        let Writing { listener, prober, moved } = writing;
        // After a leader change the consumer must find the new leader and wait for its pending Fetch there.
        let limit = match (check, moved) {
            (LivenessCheck::Listen { wait, .. }, Some(_)) => {
                DELIVERY_TIMEOUT + wait + rt.election_timeouts(FAIL_OVER_ELECTIONS)
            }
            (_, _) => DELIVERY_TIMEOUT,
        };
        let (first, all) = clients.shared.overdue(limit, rt.now);
        if let Some(((topic, partition, offset), at)) = first {
            let details = Details::new(
                format!("the record arrives within {} ms", limit / 1_000),
                format!("a waiting consumer has not received offset {offset} of {topic}-{partition}"),
            )
            .about([
                Subject::Partition(topic.clone(), *partition),
                Subject::Offset(*offset),
                Subject::Client(listener.into()),
            ])
            .fact(self.step_fact("The consumer has a Fetch waiting for new records"))
            .fact(
                Stamp::client(at, prober as u64)
                    .fact(format!("Offset {offset} of {topic}-{partition} is acknowledged")),
            );
            report_late(rt, oracles, "heard-late", details, limit, &[]);
            return false;
        }
        if all && clients.all[prober].program.idle() {
            clients.kill(rt, network, listener, u64::MAX);
            match moved {
                Some(broker_index) => self.enter_step(rt, Step::Restarting { broker_index, booted: None }),
                None => self.finish_check(rt),
            }
            return false;
        }
        self.step = Step::Writing(writing);
        true
    }
}
