//! Logs in with SCRAM, writes a record to its topic and reads it back. After the faults, that must succeed once.

use tidelog_client::{Assignment, CallId, Config, Failure, OffsetSpec, Operation, Outcome, Record};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;
use tidelog_sasl::Credentials;

use crate::scenario::SECOND;
use crate::scenario::security::{SASL_PORT, TENANT_TOPICS, USERS, password};
use crate::workload::program::{Calls, Program, WorkloadContext, config_for_incarnation};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Write,
    Assign(Offset),
    Read,
    Unassign,
    Done,
}

#[derive(Debug)]
pub(super) struct Tenant {
    nth: usize,
    config: Config,
    rng: Rng,
    calls: Calls,
    stage: Stage,
    is_calling: bool,
    is_draining: bool,
    last_failure: String,
}

impl Tenant {
    pub(super) fn new(nth: usize, (mut config, rng): (Config, Rng)) -> Self {
        config.bootstrap.iter_mut().for_each(|(_, port)| *port = SASL_PORT);
        (config.request_timeout, config.delivery_timeout) = (Duration::from_secs(3), Duration::from_secs(5));
        let (calls, last_failure) = (Calls::default(), "no failure yet".to_owned());
        Self { nth, config, rng, calls, stage: Stage::Write, is_calling: false, is_draining: false, last_failure }
    }
}

impl Program for Tenant {
    fn label(&self) -> String {
        USERS[self.nth].0.to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn credentials(&self) -> Option<Credentials> {
        let (user, mechanism) = USERS[self.nth];
        Some(Credentials::Scram { mechanism, user: user.to_owned(), password: password(user) })
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.is_calling {
            return;
        }
        let topic = TENANT_TOPICS[self.nth].to_owned();
        let operation = match self.stage {
            Stage::Write => {
                let value = vec![b't'; self.rng.between(1, 500) as usize];
                Operation::Produce {
                    topic,
                    partition: Some(0),
                    record: Record { value: Some(value.into()), ..Record::default() },
                }
            }
            Stage::Assign(offset) => Operation::Assign {
                partitions: vec![Assignment { topic, partition: 0, from: OffsetSpec::Offset(offset) }],
            },
            Stage::Read => Operation::Poll { max_records: 10, max_wait: Duration::from_secs(3) },
            Stage::Unassign => Operation::Assign { partitions: Vec::new() },
            Stage::Done => {
                cx.shared.finished_tenants.insert(self.nth);
                return;
            }
        };
        self.is_calling = true;
        cx.calls.push((self.calls.next_id(), operation));
    }

    fn completed(&mut self, _: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.is_calling = false;
        self.stage = match (self.stage, result) {
            (Stage::Unassign, _) => Stage::Done,
            // A broker was lost before it registered, so the topics may be impossible to create.
            _ if self.is_draining && cx.shared.has_few_replicas() => Stage::Unassign,
            (_, Err(failure)) => {
                self.last_failure = failure.to_string();
                Stage::Write
            }
            (_, Ok(Outcome::Produced { offset: Some(offset), .. })) => Stage::Assign(offset),
            (Stage::Assign(_), _) => Stage::Read,
            (_, Ok(Outcome::Polled { records, .. })) if self.is_draining && !records.is_empty() => Stage::Unassign,
            _ => Stage::Write,
        };
        cx.wake = Some(cx.now + if self.stage == Stage::Write { self.rng.between(1, SECOND / 2) } else { 1 });
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        // The admin stops restoring rights once the tenants have finished, so a finished tenant must not start again.
        if self.stage != Stage::Done {
            self.stage = Stage::Write;
        }
        self.is_calling = false;
        config_for_incarnation(&self.config, incarnation)
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.stage == Stage::Done
    }

    fn waiting_for(&self) -> String {
        format!("a record of {} to be written and read ({})", TENANT_TOPICS[self.nth], self.last_failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unfinished_tenant_starts_again_after_a_kill() {
        for (stage, expected) in [(Stage::Read, Stage::Write), (Stage::Done, Stage::Done)] {
            let mut tenant = Tenant { stage, ..Tenant::new(0, (Config::new(Vec::new()), Rng::stream(1, &[]))) };
            tenant.restarted(1);
            assert_eq!(tenant.stage, expected);
        }
    }
}
