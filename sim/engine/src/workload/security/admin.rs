//! Creates the tenants' topics, changes users, ACLs and quotas, and restores the tenants' rights after the faults.

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::kafka::messages::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::changes;
use crate::scenario::SECOND;
use crate::scenario::security::TENANT_TOPICS;
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::raw_connections::RawConnections;
use crate::workload::resources;

#[derive(Debug)]
pub(super) struct Admin {
    brokers: u32,
    config: Config,
    rng: Rng,
    /// A request is tagged with whether it was sent after the faults.
    connections: RawConnections<bool>,
    /// Whether the guest sends bursts and may have a quota. It starts with one, whose removal must end its mutes.
    has_bursts: bool,
    /// Whether the run has SQL servers, whose guest must never be allowed to read their topics.
    has_sql: bool,
    has_topics: bool,
    is_draining: bool,
    is_done: bool,
}

impl Admin {
    pub(super) fn new(brokers: u32, has_bursts: bool, has_sql: bool, (config, rng): (Config, Rng)) -> Self {
        let connections = RawConnections::named("security-admin");
        Self {
            brokers,
            config,
            rng,
            connections,
            has_bursts,
            has_sql,
            has_topics: false,
            is_draining: false,
            is_done: false,
        }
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
}

impl Program for Admin {
    fn label(&self) -> String {
        "security admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        self.is_done = cx.shared.finished_tenants.len() == TENANT_TOPICS.len() && !self.has_bursts;
        if self.is_done {
            return self.connections.close_all(&mut cx.net_effects);
        }
        // A change that timed out can still take effect, so the rights are restored until the tenants have finished.
        let mut requests = match self.is_draining || !self.has_topics {
            true => changes::restore().to_vec(),
            false => {
                let rights = changes::redraw_rights(&cx.shared.resources, &mut self.rng);
                [changes::draw(&mut self.rng, self.has_sql), resources::listing(&mut self.rng)]
                    .into_iter()
                    .chain(rights)
                    .collect()
            }
        };
        if self.has_bursts && (self.is_draining || !self.has_topics) {
            requests.insert(0, changes::guest_quota(if self.is_draining { 0 } else { 600 }));
        }
        requests.extend((!self.has_topics).then(|| self.create_topics()));
        let conn = self.connections.get_or_open(self.rng.between(1, self.brokers.into()) as i32, &mut cx.net_effects);
        for request in requests {
            self.connections.send(
                conn,
                *request.api_key().served().end(),
                &request,
                self.is_draining,
                &mut cx.net_effects,
            );
        }
        cx.wake = Some(cx.now + self.rng.between(SECOND / 10, SECOND));
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for (is_late, response) in self.connections.handle(input, &mut cx.net_effects) {
            if is_late && let ResponseBody::AlterClientQuotas(response) = &response {
                self.has_bursts &= response.entries.iter().any(|entry| entry.error_code != 0);
            }
            if let ResponseBody::CreateTopics(response) = &response {
                let exists = [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(ErrorCode::code);
                self.has_topics |= response.topics.iter().all(|topic| exists.contains(&topic.error_code));
            }
            cx.shared.resources.learn(response);
        }
    }

    fn completed(&mut self, _: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls")
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.connections.reset();
        self.config()
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.is_done
    }

    fn waiting_for(&self) -> String {
        "the tenants to write and read their topics".to_owned()
    }
}
