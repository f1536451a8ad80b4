//! Logs in with SCRAM, writes a record to its topic and reads it back. After the faults, that must succeed once.

use tidelog_client::{Assignment, Config, OffsetSpec, Operation, Outcome, Record};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;
use tidelog_sasl::Credentials;

use crate::scenario::SECOND;
use crate::scenario::security::{SASL_PORT, TENANT_TOPICS, USERS, password};
use crate::workload::process::{Process, Workload};

pub(super) fn workload(nth: usize, (mut config, rng): (Config, Rng)) -> Box<Workload> {
    config.bootstrap.iter_mut().for_each(|(_, port)| *port = SASL_PORT);
    config.request_timeout = Duration::from_secs(3);
    config.delivery_timeout = Duration::from_secs(5);
    let (user, mechanism) = USERS[nth];
    let credentials = Credentials::Scram { mechanism, user: user.to_owned(), password: password(user) };
    Workload::new(user, config, Tenant { nth, rng }, Tenant::run).with_credentials(credentials)
}

struct Tenant {
    nth: usize,
    rng: Rng,
}

impl Tenant {
    async fn run(&mut self, process: Process) {
        process.waits_for(format!("a record of {} to be written and read", TENANT_TOPICS[self.nth]));
        loop {
            let has_read = self.write_and_read(&process).await;
            if (has_read && process.is_draining()) || must_give_up(&process) {
                break;
            }
            process.wait(self.rng.between(1, SECOND / 2)).await;
        }
        process.wait(1).await;
        let _ = process.call(Operation::Assign { partitions: Vec::new() }).await;
        // The admin stops restoring rights once the tenants have finished, so no call may follow, even after a kill.
        process.shared(|shared| shared.finished_tenants.insert(self.nth));
    }

    /// Returns whether the tenant has read its record.
    async fn write_and_read(&mut self, process: &Process) -> bool {
        let topic = TENANT_TOPICS[self.nth].to_owned();
        let value = vec![b't'; self.rng.between(1, 500) as usize];
        let record = Record { value: Some(value.into()), ..Record::default() };
        let offset = match process.call(Operation::Produce { topic: topic.clone(), partition: Some(0), record }).await {
            Ok(Outcome::Produced { offset: Some(offset), .. }) if !must_give_up(process) => offset,
            _ => return false,
        };
        process.wait(1).await;
        let partitions = vec![Assignment { topic, partition: 0, from: OffsetSpec::Offset(offset) }];
        if process.call(Operation::Assign { partitions }).await.is_err() || must_give_up(process) {
            return false;
        }
        process.wait(1).await;
        let polled = process.call(Operation::Poll { max_records: 10, max_wait: Duration::from_secs(3) }).await;
        matches!(polled, Ok(Outcome::Polled { records, .. }) if !records.is_empty())
    }
}

/// If a broker was lost before it registered, the topics may be impossible to create.
fn must_give_up(process: &Process) -> bool {
    process.is_draining() && process.shared(|shared| shared.has_few_replicas())
}
