//! Builds the admin requests for transactions and producers, and interprets their responses (KIP-664).

use super::api::{ActiveProducer, Outcome, TransactionDescription, TransactionFilter, TransactionListing};
use super::coordinator::CoordinatorKey;
use super::replies::{AdminReply, classify_error, incomplete_response};
use super::transactions::{hint, partition_error, txn_topics};
use tidelog_protocol::collections::SharedSort;
use tidelog_protocol::id::{Offset, ProducerId};
use tidelog_protocol::kafka::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest, DescribedTransaction,
    InitProducerIdRequest, ListTransactionsRequest, ListTransactionsResponse, TopicRequest, WritableTxnMarker,
    WriteTxnMarkersRequest,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::level::{FeatureLevel, UPGRADE_HINT};
use tidelog_protocol::time::{Duration, Timestamp};

/// An admin operation on transactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TransactionRequest {
    Fence { transactional_id: String },
    List { broker: i32, filter: TransactionFilter },
    Describe { transactional_id: String },
    Producers { topic: String, partition: i32 },
    Abort { topic: String, partition: i32, producer: ActiveProducer },
}

impl TransactionRequest {
    pub(super) fn is_mutation(&self) -> bool {
        matches!(self, Self::Fence { .. } | Self::Abort { .. })
    }

    pub(super) fn coordinator(&self) -> Option<CoordinatorKey> {
        let (Self::Fence { transactional_id } | Self::Describe { transactional_id }) = self else { return None };
        Some(CoordinatorKey::Transaction(transactional_id.clone()))
    }

    /// Returns the first version that carries all fields of the request. An older one would drop a filter silently.
    pub(super) fn version_min(&self) -> i16 {
        match self {
            Self::List { filter, .. } if filter.pattern.is_some() => 2,
            Self::List { filter, .. } if filter.older_than.is_some() => 1,
            _ => 0,
        }
    }

    fn subject(&self) -> String {
        match self {
            Self::Fence { transactional_id } | Self::Describe { transactional_id } => {
                format!("transactional id {transactional_id}")
            }
            Self::List { broker, .. } => format!("broker {broker}"),
            Self::Producers { topic, partition } | Self::Abort { topic, partition, .. } => {
                format!("{topic}-{partition}")
            }
        }
    }
}

pub(super) fn to_body(request: &TransactionRequest, timeout_ms: i32) -> RequestBody {
    match request {
        // No transaction follows, but Kafka waits only this long for its own log to be replicated (KAFKA-16047).
        TransactionRequest::Fence { transactional_id } => InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone()),
            transaction_timeout_ms: timeout_ms,
            producer_id: -1,
            producer_epoch: -1,
        }
        .into(),
        TransactionRequest::List { filter, .. } => ListTransactionsRequest {
            state_filters: filter.states.clone(),
            producer_id_filters: filter.producer_ids.iter().map(|id| id.0).collect(),
            duration_filter: filter.older_than.map_or(-1, |age| i64::try_from(age.as_millis()).unwrap_or(i64::MAX)),
            transactional_id_pattern: filter.pattern.clone(),
        }
        .into(),
        TransactionRequest::Describe { transactional_id } => {
            let mut body = DescribeTransactionsRequest::default();
            body.transactional_ids.push(transactional_id.clone());
            body.into()
        }
        TransactionRequest::Producers { topic, partition } => {
            let topic = TopicRequest { name: topic.clone(), partition_indexes: vec![*partition] };
            DescribeProducersRequest { topics: vec![topic] }.into()
        }
        TransactionRequest::Abort { topic, partition, producer } => {
            let marker = WritableTxnMarker {
                producer_id: producer.producer_id.0,
                producer_epoch: producer.producer_epoch,
                coordinator_epoch: producer.coordinator_epoch.max(0),
                topics: txn_topics(&[(topic.clone(), *partition)]),
                ..Default::default()
            };
            let mut body = WriteTxnMarkersRequest::default();
            body.markers.push(marker);
            body.into()
        }
    }
}

/// Converts a response into an outcome, a rejection or a retry.
pub(super) fn interpret(request: &TransactionRequest, body: &ResponseBody) -> AdminReply {
    let subject = request.subject();
    let reply = |code, success| match classify(code, &subject) {
        // The transactional id is the only field that can be invalid.
        Some(AdminReply::Rejected(error @ ErrorCode::InvalidRequest, message)) if request.coordinator().is_some() => {
            AdminReply::Rejected(error, message + &hint(error))
        }
        failure => failure.unwrap_or(AdminReply::Done(success)),
    };
    match body {
        ResponseBody::InitProducerId(response) => reply(response.error_code, Outcome::ProducersFenced),
        ResponseBody::ListTransactions(response) => {
            classify(response.error_code, &subject).unwrap_or_else(|| listing(response))
        }
        ResponseBody::DescribeTransactions(response) => match response.transaction_states.first() {
            Some(state) => reply(state.error_code, Outcome::Transaction { description: description(state) }),
            None => incomplete_response(),
        },
        ResponseBody::DescribeProducers(response) => producers(response, &subject),
        ResponseBody::WriteTxnMarkers(response) => match response.markers.first() {
            Some(marker) => reply(partition_error(&marker.topics).code(), Outcome::TransactionAborted),
            None => incomplete_response(),
        },
        _ => incomplete_response(),
    }
}

/// Classifies the error code of a response that has no error message.
fn classify(code: i16, subject: &str) -> Option<AdminReply> {
    let message = match ErrorCode::from_code(code) {
        // The coordinator may have begun to abort the previous transaction.
        Some(error @ ErrorCode::ConcurrentTransactions) => {
            let message = format!("{subject}: the previous transaction is still ending");
            return Some(AdminReply::Retry { error, message, maybe_applied: true });
        }
        Some(ErrorCode::TransactionalIdNotFound) => Some("no such transactional id".to_owned()),
        Some(ErrorCode::InvalidRegularExpression) => Some("the pattern is not a valid regular expression".to_owned()),
        Some(ErrorCode::UnsupportedVersion) => {
            Some(format!("Transactions need feature level {}. {UPGRADE_HINT}", FeatureLevel::TRANSACTIONS))
        }
        _ => None,
    };
    classify_error(code, message.as_ref(), subject, false)
}

fn listing(response: &ListTransactionsResponse) -> AdminReply {
    if let Some(state) = response.unknown_state_filters.first() {
        let message = format!("invalid transaction state {state:?}: use one of Kafka's names, such as Ongoing");
        return AdminReply::Rejected(ErrorCode::InvalidRequest, message);
    }
    let listed = response.transaction_states.iter().map(|state| TransactionListing {
        transactional_id: state.transactional_id.clone(),
        producer_id: ProducerId(state.producer_id),
        state: state.transaction_state.clone(),
    });
    let mut transactions: Vec<_> = listed.collect();
    transactions.shared_sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    AdminReply::Done(Outcome::Transactions { transactions })
}

fn description(state: &DescribedTransaction) -> TransactionDescription {
    let topics = state.topics.iter();
    let mut partitions: Vec<_> =
        topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.name.clone(), *index))).collect();
    partitions.shared_sort();
    TransactionDescription {
        transactional_id: state.transactional_id.clone(),
        coordinator: -1,
        state: state.transaction_state.clone(),
        producer_id: ProducerId(state.producer_id),
        producer_epoch: state.producer_epoch,
        timeout: Duration::from_millis(u64::try_from(state.transaction_timeout_ms).unwrap_or(0)),
        started: Some(Timestamp(state.transaction_start_time_ms)).filter(|at| at.0 >= 0),
        partitions,
    }
}

fn producers(response: &DescribeProducersResponse, subject: &str) -> AdminReply {
    let Some(partition) = response.topics.iter().flat_map(|topic| &topic.partitions).next() else {
        return incomplete_response();
    };
    classify_error(partition.error_code, partition.error_message.as_ref(), subject, false).unwrap_or_else(|| {
        let active = partition.active_producers.iter().map(|producer| ActiveProducer {
            producer_id: ProducerId(producer.producer_id),
            producer_epoch: i16::try_from(producer.producer_epoch).unwrap_or(-1),
            last_sequence: producer.last_sequence,
            last_timestamp: Some(Timestamp(producer.last_timestamp)).filter(|at| at.0 >= 0),
            coordinator_epoch: producer.coordinator_epoch,
            transaction_start: Some(Offset(producer.current_txn_start_offset)).filter(|offset| offset.0 >= 0),
        });
        let mut producers: Vec<_> = active.collect();
        producers.shared_sort_by_key(|producer| producer.producer_id);
        AdminReply::Done(Outcome::Producers { producers })
    })
}
