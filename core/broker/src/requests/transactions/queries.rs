//! DescribeTransactions and ListTransactions (KIP-664). Both read the transaction table after a read barrier has
//! confirmed leadership.

use std::collections::BTreeSet;

use regex_lite::{Regex, RegexBuilder};

use super::{TransactionCoordinator, validate_id};
use crate::collections::{CollectTree, sorted_distinct};
use crate::controller::command::TopicKind;
use crate::coordinator::transactions::metadata::{State, by_topic};
use crate::coordinator::transactions::table::Transaction;
use crate::id::RaftGroupId;
use crate::kafka::messages::{
    DescribeTransactionsResponse, DescribedTransaction, ListTransactionsRequest, ListTransactionsResponse,
    ListedTransaction, TxnTopic,
};
use crate::kafka::{ErrorCode, RequestBody};
use crate::limits::TRANSACTIONAL_ID_PATTERN_BYTES_MAX;
use crate::re2::{self, Subject};
use crate::requests::coordinator::leadership::Leadership;
use crate::requests::coordinator::{partition_of, partitions, partitions_of};
use crate::requests::{Caller, Cx, Key, Kind, Outcome, Wait, Waiter};
use crate::slices::Budget;

/// Kafka's states that tidelog never reports. A filter may still name them.
const OTHER_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The maximum size of a compiled pattern, which bounds the time to match one id.
const COMPILED_PATTERN_BYTES_MAX: usize = 64 * 1024;

/// A listing of more ids waits for a slice.
const IMMEDIATE_IDS_MAX: usize = 100;

/// A pending read-only request.
#[derive(Debug)]
pub(super) struct Query {
    caller: Caller,
    body: RequestBody,
    leadership: Leadership,
}

impl Query {
    pub(super) fn waits(&self, key: Key) -> Vec<Wait> {
        self.leadership.waits(Kind::TransactionsQuery, key)
    }

    /// Returns the number of ids that a listing visits.
    fn listed_ids(&self, cx: &Cx<'_>) -> usize {
        let RequestBody::ListTransactions(_) = self.body else { return 0 };
        let tables = self.leadership.confirmed().filter_map(|partition| cx.view.transactions(partition));
        tables.map(|table| table.len()).sum()
    }
}

impl TransactionCoordinator {
    /// Starts a read barrier on each partition that the request needs.
    pub(in crate::requests) fn start_query(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let needed = match &body {
            RequestBody::DescribeTransactions(it) => {
                partitions_of(cx.view, TopicKind::Transactions, &it.transactional_ids)
            }
            _ => partitions(cx.view, TopicKind::Transactions).iter().map(|partition| partition.group).collect_set(),
        };
        let leadership = Leadership::confirm(cx, Kind::TransactionsQuery, key, needed);
        let (conn, is_known) = (caller.conn, leadership.is_known());
        let deadline = cx.now.mono + cx.config.settings.request_timeout;
        self.queries.insert_reader(key, Query { caller, body, leadership }, deadline, conn);
        if is_known {
            self.finish_query(cx, key);
        }
    }

    pub(super) fn resume_query(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: &Outcome) {
        let Some(query) = self.queries.get_mut(waiter.key) else { return };
        query.leadership.record(waiter, outcome);
        if query.leadership.is_known() {
            self.finish_query(cx, waiter.key);
        }
    }

    /// Stops waiting for read barriers, and responds.
    pub(super) fn finish_query(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(query) = self.queries.remove(key) else { return };
        if query.listed_ids(cx) > IMMEDIATE_IDS_MAX {
            return self.listings.push(query, cx.now.mono);
        }
        self.respond(cx, query);
    }

    /// Responds to as many listings as fit into a slice.
    pub(super) fn continue_listings(&mut self, cx: &mut Cx<'_>) {
        let mut budget = Budget::new(cx.config.settings.slice_units);
        for (query, _) in self.listings.start_slice(cx) {
            if budget.is_spent() {
                self.listings.push(query, cx.now.mono);
            } else {
                budget.spend(query.listed_ids(cx));
                self.respond(cx, query);
            }
        }
    }

    fn respond(&self, cx: &mut Cx<'_>, query: Query) {
        let Query { caller, body, leadership } = query;
        match body {
            RequestBody::DescribeTransactions(request) => {
                // Each id is described once, so that a small request cannot cause a huge response.
                let mut seen = BTreeSet::new();
                let states = request.transactional_ids.iter().filter(|id| seen.insert(id.as_str())).map(|id| {
                    let mut state = self.describe(cx, &leadership, id).unwrap_or_else(|error| DescribedTransaction {
                        error_code: error.code(),
                        ..Default::default()
                    });
                    state.transactional_id.clone_from(id);
                    state
                });
                let response =
                    DescribeTransactionsResponse { transaction_states: states.collect(), ..Default::default() };
                cx.respond(&caller, response);
            }
            RequestBody::ListTransactions(request) => {
                let failed =
                    |error: ErrorCode| ListTransactionsResponse { error_code: error.code(), ..Default::default() };
                let response = list(cx, &leadership, request).unwrap_or_else(failed);
                cx.respond(&caller, response);
            }
            other => unreachable!("{:?} is not a transaction query", other.api_key()),
        }
    }

    fn describe(&self, cx: &Cx<'_>, leadership: &Leadership, id: &str) -> Result<DescribedTransaction, ErrorCode> {
        validate_id(id)?;
        let partition = partition_of(cx.view, TopicKind::Transactions, id).ok_or(ErrorCode::NotCoordinator)?;
        leadership.of(partition)?;
        let table = cx.view.transactions(partition).ok_or(ErrorCode::NotCoordinator)?;
        let Transaction { metadata, partitions, .. } = table.get(id).ok_or(ErrorCode::TransactionalIdNotFound)?;
        let shard = self.shards.get(&partition).filter(|_| metadata.state.is_prepared());
        let is_open = |group: &RaftGroupId| !shard.is_some_and(|shard| shard.has_marker(id, *group));
        let topics = by_topic(partitions.iter().filter(|(group, _)| is_open(group)).map(|(_, name)| name));
        let topic = |(name, indexes): (&str, _)| TxnTopic { name: name.into(), partitions: indexes };
        Ok(DescribedTransaction {
            transaction_state: metadata.state.name().to_owned(),
            transaction_timeout_ms: metadata.timeout_ms,
            transaction_start_time_ms: metadata.started.0,
            producer_id: metadata.owner().id.0,
            producer_epoch: metadata.owner().epoch,
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        })
    }
}

/// Compiles a pattern that must match a whole id.
fn compile(pattern: &str) -> Result<Regex, ErrorCode> {
    let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(COMPILED_PATTERN_BYTES_MAX).build().ok();
    if pattern.len() > TRANSACTIONAL_ID_PATTERN_BYTES_MAX {
        return Err(ErrorCode::InvalidRegularExpression);
    }
    let pattern = re2::translate(pattern, Subject::AnyText);
    // The pattern must also be valid by itself, or it could close the group around it.
    compile(&pattern).and_then(|_| compile(&format!("^(?:{pattern})$"))).ok_or(ErrorCode::InvalidRegularExpression)
}

fn list(
    cx: &Cx<'_>,
    leadership: &Leadership,
    request: ListTransactionsRequest,
) -> Result<ListTransactionsResponse, ErrorCode> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|it| !it.is_empty()).map(compile).transpose()?;
    // A listing without the ids of a partition that this broker leads would look complete.
    if leadership.is_loading() {
        return Err(ErrorCode::CoordinatorLoadInProgress);
    }
    let filters = &request.state_filters;
    let states = State::ALL.map(|state| filters.is_empty() || filters.iter().any(|name| name == state.name()));
    let producers = sorted_distinct(request.producer_id_filters);
    let tables = leadership.confirmed().filter_map(|partition| cx.view.transactions(partition));
    let mut response = ListTransactionsResponse::default();
    for (id, Transaction { metadata, .. }) in tables.flat_map(|table| table.iter()) {
        let producer = metadata.owner().id.0;
        let age = cx.time.stamp.0.saturating_sub(metadata.started.0);
        let is_listed = states[metadata.state as usize]
            && (producers.is_empty() || producers.binary_search(&producer).is_ok())
            && (request.duration_filter < 0 || age > request.duration_filter)
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id));
        if is_listed {
            response.transaction_states.push(ListedTransaction {
                transactional_id: id.to_string(),
                producer_id: producer,
                transaction_state: metadata.state.name().to_owned(),
            });
        }
    }
    let is_state = |name: &str| State::ALL.iter().any(|state| state.name() == name) || OTHER_STATES.contains(&name);
    response.unknown_state_filters = request.state_filters.into_iter().filter(|name| !is_state(name)).collect();
    Ok(response)
}
