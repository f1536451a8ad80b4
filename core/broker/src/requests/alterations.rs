//! AlterConfigs, IncrementalAlterConfigs and CreatePartitions.
//!
//! Each resource in a request becomes one controller command, except for this broker's loggers. The response is sent
//! once this broker has applied the commands and any new partitions have leaders.

use super::handler::Handler;
use super::pending::{Key, Progress, Table, Wait};
use super::topics::{CONTROLLER_TIMEOUT_MESSAGE, has_leaders, warn_of_limit};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::alter::{self, LocalSettings, Step};
use crate::controller::command::Origin;
use crate::controller::describe::BROKER_LOGGER;
use crate::controller::image::{Applied, Image, Rejection};
use crate::controller::loggers::{self, LevelChanges, Loggers};
use crate::effect::Effect;
use crate::id::TopicId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, IncrementalAlterableConfig,
};
use crate::state_memory::limit_growth;
use crate::time::Instant;

/// The timeout for requests that carry none. It equals the default request timeout of Kafka's clients.
const TIMEOUT_MS: i32 = 30_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Api {
    AlterConfigs,
    IncrementalAlterConfigs,
    CreatePartitions,
}

/// One resource of a request.
#[derive(Debug)]
struct Part {
    kind: i8,
    name: String,
    result: Option<Result<(), Rejection>>,
    /// The topic that gained partitions. The response waits until they have leaders.
    grown: Option<TopicId>,
}

/// A pending request.
#[derive(Debug)]
struct Alteration {
    caller: Caller,
    api: Api,
    parts: Vec<Part>,
    resources: Progress,
    partitions: Progress,
}

impl Alteration {
    fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(slot, part): (usize, &Part)| match part.result {
            Some(_) => Wait::Image,
            None => Wait::Command(Waiter::new(Kind::Alterations, key, slot)),
        };
        self.parts.iter().enumerate().map(wait).collect()
    }

    fn is_complete(&mut self, cx: &Cx<'_>) -> bool {
        self.resources.is_complete(self.parts.len(), &mut |slot| {
            let Part { result, grown, .. } = &self.parts[slot];
            result.is_some() && grown.is_none_or(|topic| has_leaders(cx, topic, &mut self.partitions))
        })
    }

    /// Sends the response. Commands that are not known to be applied get REQUEST_TIMED_OUT.
    fn respond(self, cx: &mut Cx<'_>) {
        let mut rejections = self.parts.iter().filter_map(|part| part.result.as_ref()?.as_ref().err());
        if rejections.any(|rejection| rejection.error == ErrorCode::PolicyViolation) {
            warn_of_limit(cx);
        }
        let timed_out = || Err(Rejection::new(ErrorCode::RequestTimedOut, CONTROLLER_TIMEOUT_MESSAGE));
        let results = self.parts.into_iter().map(|part| (part.kind, part.name, part.result.unwrap_or_else(timed_out)));
        match self.api {
            Api::AlterConfigs => {
                let responses = results.map(|(kind, name, result)| alter::alter_result(kind, &name, &result)).collect();
                cx.respond(&self.caller, AlterConfigsResponse { responses, throttle_time_ms: 0 });
            }
            Api::IncrementalAlterConfigs => {
                let responses = results.map(|(kind, name, result)| alter::alter_result(kind, &name, &result)).collect();
                cx.respond(&self.caller, IncrementalAlterConfigsResponse { responses, throttle_time_ms: 0 });
            }
            Api::CreatePartitions => {
                let results = results.map(|(_, name, result)| alter::partition_result(&name, &result)).collect();
                cx.respond(&self.caller, CreatePartitionsResponse { results, throttle_time_ms: 0 });
            }
        }
    }
}

fn local_settings<'a>(cx: &Cx<'a>) -> LocalSettings<'a> {
    let has_store = cx.config.settings.store.is_some();
    LocalSettings {
        groups: &cx.config.settings.group_protocols,
        topics: &cx.config.settings.topics,
        has_store,
        loggers: Loggers::NONE,
    }
}

/// Applies validated changes to this broker's loggers.
fn set_log_levels(cx: &mut Cx<'_>, log_levels: &mut LevelChanges, configs: &[IncrementalAlterableConfig]) {
    const SET: i8 = 0;
    for config in configs {
        let logger = loggers::module(&config.name).to_owned();
        let level = if config.config_operation == SET { config.value.clone() } else { None };
        log_levels.insert(logger.clone(), level.clone());
        cx.out.push(Effect::LogLevel { logger, level });
    }
}

/// The handler for AlterConfigs, IncrementalAlterConfigs and CreatePartitions.
#[derive(Debug, Default)]
pub(super) struct Alterations {
    requests: Table<Alteration>,
}

impl Alterations {
    pub(super) fn alter(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &AlterConfigsRequest) {
        let resources =
            request.resources.iter().map(|resource| (resource.resource_type, resource.resource_name.clone())).collect();
        let broker = local_settings(cx);
        self.start(cx, key, (caller, Api::AlterConfigs, TIMEOUT_MS), resources, |image, next_origin| {
            alter::alter_steps_within(image, broker, request, next_origin)
        });
    }

    pub(super) fn alter_incrementally(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: &IncrementalAlterConfigsRequest,
        log_levels: &mut LevelChanges,
    ) {
        let resources =
            request.resources.iter().map(|resource| (resource.resource_type, resource.resource_name.clone())).collect();
        let loggers = Loggers { startup: cx.config.settings.log_level.as_deref(), changes: log_levels };
        let broker = LocalSettings { loggers, ..local_settings(cx) };
        self.start(cx, key, (caller, Api::IncrementalAlterConfigs, TIMEOUT_MS), resources, |image, next_origin| {
            alter::incremental_steps_within(image, broker, request, next_origin)
        });
        let Some(alteration) = self.requests.get(key) else { return };
        for (resource, part) in request.resources.iter().zip(&alteration.parts) {
            if part.kind == BROKER_LOGGER && part.result == Some(Ok(())) && !request.validate_only {
                set_log_levels(cx, log_levels, &resource.configs);
            }
        }
    }

    pub(super) fn create_partitions(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: &CreatePartitionsRequest,
    ) {
        let resources = request.topics.iter().map(|topic| (0, topic.name.clone())).collect();
        let reports = cx.view.state_usages();
        self.start(cx, key, (caller, Api::CreatePartitions, request.timeout_ms), resources, |image, next_origin| {
            alter::partition_steps_within(image, &|create| limit_growth(create, image, reports), request, next_origin)
        });
    }

    fn start(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        (caller, api, timeout_ms): (Caller, Api, i32),
        resources: Vec<(i8, String)>,
        steps: impl FnOnce(&Image, &mut dyn FnMut() -> Origin) -> Vec<Step>,
    ) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let ids = &mut *cx.ids;
        let steps = steps(image, &mut || ids.next_origin());
        let deadline = cx.deadline(timeout_ms);
        let part = |(slot, ((kind, name), step)): (usize, ((i8, String), Step))| {
            let result = match step {
                Step::Answer(result) => Some(result),
                Step::Propose(command) => {
                    let waiter = Waiter::new(Kind::Alterations, key, slot);
                    cx.actions.push(Action::Command { waiter, command, deadline });
                    None
                }
            };
            Part { kind, name, result, grown: None }
        };
        let parts = resources.into_iter().zip(steps).enumerate().map(part).collect();
        let alteration =
            Alteration { caller, api, parts, resources: Progress::default(), partitions: Progress::default() };
        self.requests.insert(key, alteration, deadline);
    }
}

impl Handler for Alterations {
    fn resume(&mut self, _: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        // A command that timed out is left to `expire`, because the request has the same deadline.
        let Outcome::CommandApplied(result) = &outcome else { return };
        let Some(request) = self.requests.get_mut(waiter.key) else { return };
        let grows = request.api == Api::CreatePartitions;
        if let Some(part) = request.parts.get_mut(waiter.index()) {
            part.result = Some(result.as_ref().map(drop).map_err(Clone::clone));
            part.grown = match result {
                Ok(Applied::TopicAltered { id }) if grows => Some(*id),
                Ok(_) | Err(_) => None,
            };
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(request) = self.requests.remove(key) {
            request.respond(cx);
        }
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        for key in self.requests.keys_where(|request| request.is_complete(cx)) {
            self.expire(cx, key);
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, Alteration::waits, all);
    }
}
