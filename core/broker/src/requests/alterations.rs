//! AlterConfigs, IncrementalAlterConfigs and CreatePartitions: a command for each topic, answered when this broker has applied it, and new
//! partitions have leaders.

use super::pending::{Key, Table, Wait};
use super::topics::{LATE, has_leaders};
use super::{Ask, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::alter::{self, Step};
use crate::controller::command::Origin;
use crate::controller::image::{Applied, Image, Rejection};
use crate::id::TopicId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

/// How long a client waits that cannot say for how long, in ms: what Kafka's clients give a request.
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
    /// The topic that has new partitions: their leaders are waited for.
    grown: Option<TopicId>,
}

/// A request under way.
#[derive(Debug)]
pub(super) struct Alteration {
    caller: Caller,
    api: Api,
    parts: Vec<Part>,
}

impl Alteration {
    /// For checks: what is waited for.
    pub(super) fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(at, part): (usize, &Part)| match part.result {
            Some(_) => Wait::Image,
            None => Wait::Command(Waiter::new(Kind::Alterations, key, at)),
        };
        self.parts.iter().enumerate().map(wait).collect()
    }

    fn is_complete(&self, cx: &Cx<'_>) -> bool {
        self.parts.iter().all(|part| part.result.is_some() && part.grown.is_none_or(|topic| has_leaders(cx, topic)))
    }

    /// Answers with what there is; what is not known to be applied has timed out.
    fn answer(self, cx: &mut Cx<'_>) {
        let late = || Err(Rejection::new(ErrorCode::RequestTimedOut, LATE));
        let results = self.parts.into_iter().map(|part| (part.kind, part.name, part.result.unwrap_or_else(late)));
        match self.api {
            Api::AlterConfigs => {
                let responses = results.map(|(kind, name, result)| alter::alter_result(kind, &name, &result)).collect();
                cx.answer(&self.caller, AlterConfigsResponse { responses, throttle_time_ms: 0 });
            }
            Api::IncrementalAlterConfigs => {
                let responses = results.map(|(kind, name, result)| alter::alter_result(kind, &name, &result)).collect();
                cx.answer(&self.caller, IncrementalAlterConfigsResponse { responses, throttle_time_ms: 0 });
            }
            Api::CreatePartitions => {
                let results = results.map(|(_, name, result)| alter::partition_result(&name, &result)).collect();
                cx.answer(&self.caller, CreatePartitionsResponse { results, throttle_time_ms: 0 });
            }
        }
    }
}

/// The requests under way.
#[derive(Debug, Default)]
pub(super) struct Alterations {
    pub(super) requests: Table<Alteration>,
}

impl Alterations {
    pub(super) fn alter(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &AlterConfigsRequest) {
        let named = request.resources.iter().map(|one| (one.resource_type, one.resource_name.clone())).collect();
        self.start(cx, key, (caller, Api::AlterConfigs, TIMEOUT_MS), named, |image, mint| {
            alter::alter_steps(image, request, mint)
        });
    }

    pub(super) fn alter_incrementally(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: &IncrementalAlterConfigsRequest,
    ) {
        let named = request.resources.iter().map(|one| (one.resource_type, one.resource_name.clone())).collect();
        self.start(cx, key, (caller, Api::IncrementalAlterConfigs, TIMEOUT_MS), named, |image, mint| {
            alter::incremental_steps(image, request, mint)
        });
    }

    pub(super) fn create_partitions(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: &CreatePartitionsRequest,
    ) {
        let named = request.topics.iter().map(|topic| (0, topic.name.clone())).collect();
        self.start(cx, key, (caller, Api::CreatePartitions, request.timeout_ms), named, |image, mint| {
            alter::partition_steps(image, request, mint)
        });
    }

    fn start(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        (caller, api, timeout_ms): (Caller, Api, i32),
        named: Vec<(i8, String)>,
        steps: impl FnOnce(&Image, &mut dyn FnMut() -> Origin) -> Vec<Step>,
    ) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let numbers = &mut *cx.numbers;
        let steps = steps(image, &mut || numbers.origin());
        let deadline = cx.deadline(timeout_ms);
        let part = |(at, ((kind, name), step)): (usize, ((i8, String), Step))| {
            let result = match step {
                Step::Answer(result) => Some(result),
                Step::Propose(command) => {
                    let waiter = Waiter::new(Kind::Alterations, key, at);
                    cx.asks.push(Ask::Command { waiter, command, deadline });
                    None
                }
            };
            Part { kind, name, result, grown: None }
        };
        let parts = named.into_iter().zip(steps).enumerate().map(part).collect();
        self.requests.insert(key, Alteration { caller, api, parts }, deadline);
    }

    /// A command was applied or refused.
    pub(super) fn resume(&mut self, waiter: Waiter, outcome: &Outcome) {
        // One that was not seen applied in time is answered at the deadline of the request, which is the same.
        let Outcome::Commanded(result) = outcome else { return };
        let Some(request) = self.requests.get_mut(waiter.key) else { return };
        let grows = request.api == Api::CreatePartitions;
        if let Some(part) = request.parts.get_mut(waiter.at()) {
            part.result = Some(result.as_ref().map(drop).map_err(Clone::clone));
            part.grown = match result {
                Ok(Applied::TopicAltered { id }) if grows => Some(*id),
                Ok(_) | Err(_) => None,
            };
        }
    }

    /// Answers what is complete.
    pub(super) fn image_moved(&mut self, cx: &mut Cx<'_>) {
        let complete = self.requests.iter().filter(|(_, request)| request.is_complete(cx)).map(|(key, _)| key);
        for key in complete.collect::<Vec<_>>() {
            self.expire(cx, key);
        }
    }

    pub(super) fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(request) = self.requests.remove(key) {
            request.answer(cx);
        }
    }
}
