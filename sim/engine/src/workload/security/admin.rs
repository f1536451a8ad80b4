//! Creates the tenants' topics, changes users, ACLs and quotas, and restores the tenants' rights after the faults.

use tidelog_client::Config;
use tidelog_protocol::kafka::messages::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::{changes, send_to_any_broker};
use crate::scenario::security::TENANT_TOPICS;
use crate::scenario::{SECOND, Scenario};
use crate::workload::process::{InFlight, Process, Workload};
use crate::workload::resources;

pub(super) fn workload(scenario: &Scenario, (config, rng): (Config, Rng)) -> Box<Workload> {
    let admin = Admin {
        brokers: scenario.brokers,
        rng,
        has_bursts: scenario.variations.quota_bursts,
        has_sql: scenario.variations.sql.is_some(),
        has_topics: false,
    };
    Workload::new("security admin", config, admin, Admin::run).connecting_as("security-admin", 9092)
}

struct Admin {
    brokers: u32,
    rng: Rng,
    /// Whether the guest sends bursts and may have a quota. It starts with one, whose removal must end its mutes.
    has_bursts: bool,
    /// Whether the run has SQL servers, whose guest must never be allowed to read their topics.
    has_sql: bool,
    has_topics: bool,
}

impl Admin {
    async fn run(&mut self, process: Process) {
        process.waits_for("the tenants to write and read their topics");
        let mut responses = InFlight::new();
        // A change that timed out can still take effect, so the rights are restored until the tenants have finished.
        while self.has_bursts || process.shared(|shared| shared.finished_tenants.len() < TENANT_TOPICS.len()) {
            let requests = self.draw_requests(&process);
            for response in send_to_any_broker(&process, self.brokers, &requests, &mut self.rng) {
                responses.push(process.is_draining(), response);
            }
            let mut pause = process.wait(self.rng.between(SECOND / 10, SECOND));
            while let Some((is_after_faults, response)) = responses.next_before(&mut pause).await {
                if let Some(response) = response {
                    self.on_response(&process, response, is_after_faults);
                }
            }
        }
        process.close_connections();
    }

    fn draw_requests(&mut self, process: &Process) -> Vec<RequestBody> {
        if self.has_topics && !process.is_draining() {
            let rights = process.shared(|shared| changes::redraw_rights(&shared.resources, &mut self.rng));
            let mut requests = vec![changes::draw(&mut self.rng, self.has_sql), resources::listing(&mut self.rng)];
            requests.extend(rights);
            return requests;
        }
        let mut requests = Vec::new();
        if self.has_bursts {
            requests.push(changes::guest_quota(if process.is_draining() { 0 } else { 600 }));
        }
        requests.extend(changes::restore());
        if !self.has_topics {
            requests.push(self.create_topics());
        }
        requests
    }

    fn create_topics(&self) -> RequestBody {
        // Clocks can be hours apart, and the topics must keep all their records.
        let configs = [("message.timestamp.after.max.ms", i64::MAX), ("retention.ms", -1)];
        let config =
            |(name, value): (&str, i64)| CreatableTopicConfig { name: name.into(), value: Some(value.to_string()) };
        let topics = TENANT_TOPICS.map(|name| CreatableTopic {
            name: name.to_owned(),
            num_partitions: 1,
            replication_factor: self.brokers.min(3) as i16,
            configs: configs.map(config).into(),
            assignments: Vec::new(),
        });
        CreateTopicsRequest { topics: topics.into(), timeout_ms: 2_000, validate_only: false }.into()
    }

    /// `is_after_faults` refers to the time at which the request was sent.
    fn on_response(&mut self, process: &Process, response: ResponseBody, is_after_faults: bool) {
        if is_after_faults && let ResponseBody::AlterClientQuotas(response) = &response {
            self.has_bursts &= response.entries.iter().any(|entry| entry.error_code != 0);
        }
        if let ResponseBody::CreateTopics(response) = &response {
            let exists = [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(ErrorCode::code);
            self.has_topics |= response.topics.iter().all(|topic| exists.contains(&topic.error_code));
        }
        process.shared(|shared| shared.resources.learn(response));
    }
}
