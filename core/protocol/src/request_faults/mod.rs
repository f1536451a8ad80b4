//! Selects the requests that an injected fault takes, and builds their rejections. The lab and `tidelog test-broker`
//! share this, so that a fault means the same in both.
//!
//! The broker gets a [`placeholder`] instead of a rejected request, so that the rejection keeps its place among the
//! responses of its connection.

mod rejections;

use crate::id::{NodeId, TopicId};
use crate::kafka::messages::{ApiVersionsRequest, FetchResponse};
use crate::kafka::{ApiKey, ErrorCode, Request, RequestBody, RequestHeader, Response};

pub use rejections::{REJECTABLE, rejection};

/// The requests that a [`Selector`] can select by topic.
pub const WITH_TOPICS: [ApiKey; 8] = [
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::Metadata,
    ApiKey::OffsetCommit,
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::CreatePartitions,
];

/// Clients take these codes for a success, so a rejection must not have one.
pub const SUCCESSES: [ErrorCode; 2] = [ErrorCode::None, ErrorCode::DuplicateSequenceNumber];

/// The requests that a fault takes. A field without a value selects all.
#[derive(Clone, Debug)]
pub struct Selector {
    /// The API of the requests.
    pub request: ApiKey,
    /// The name of their sender.
    pub client: Option<String>,
    /// The broker that receives them.
    pub broker: Option<NodeId>,
    /// A topic that they name.
    pub topic: Option<String>,
    /// Whether the fault rejects them.
    pub rejects: bool,
}

/// A request as it reaches a broker.
#[derive(Clone, Copy)]
pub struct Arrival<'a> {
    /// The request.
    pub request: &'a Request,
    /// The name of its sender.
    pub client: Option<&'a str>,
    /// The broker that receives it.
    pub broker: NodeId,
    /// Returns the id of a topic, if the broker knows it.
    pub topic_id: &'a dyn Fn(&str) -> Option<TopicId>,
}

/// How a fault treats a request.
#[derive(Debug)]
pub enum Selection {
    /// It leaves the request alone.
    Skip,
    /// It takes the request.
    Take,
    /// It needs the partitions of a fetch, which an incremental one leaves out (KIP-227). This response ends the
    /// session, so that the client sends a full fetch next.
    EndSession(Box<Response>),
}

impl Selector {
    /// Decides how the fault treats a request.
    pub fn select(&self, arrival: Arrival<'_>) -> Selection {
        let Arrival { request, client, broker, topic_id } = arrival;
        if request.header.api_key != self.request
            || self.broker.is_some_and(|selected| selected != broker)
            || self.client.as_deref().is_some_and(|selected| Some(selected) != client)
        {
            return Selection::Skip;
        }
        match (&request.body, &self.topic) {
            // It has no response that could fail, wait or be lost.
            (RequestBody::Produce(produce), _) if produce.acks == 0 => Selection::Skip,
            (RequestBody::Fetch(fetch), topic) if fetch.session_epoch > 0 && (self.rejects || topic.is_some()) => {
                let error_code = ErrorCode::FetchSessionIdNotFound.code();
                let body = FetchResponse { error_code, ..FetchResponse::default() };
                Selection::EndSession(Box::new(Response::to(&request.header, body)))
            }
            // It only closes a session, and its client ignores the response.
            (RequestBody::Fetch(fetch), _) if fetch.session_epoch <= 0 && fetch.topics.is_empty() => Selection::Skip,
            (body, Some(topic)) if !names_topic(body, topic, topic_id(topic)) => Selection::Skip,
            _ => Selection::Take,
        }
    }
}

fn names_topic(request: &RequestBody, topic: &str, id: Option<TopicId>) -> bool {
    let mut is_named = false;
    let mut visit = |name: &str, topic_id: TopicId| is_named |= name == topic || Some(topic_id) == id;
    match request {
        RequestBody::Produce(it) => it.topic_data.iter().for_each(|it| visit(&it.name, it.topic_id)),
        RequestBody::Fetch(it) => it.topics.iter().for_each(|it| visit(&it.topic, it.topic_id)),
        RequestBody::ListOffsets(it) => it.topics.iter().for_each(|it| visit(&it.name, TopicId::ZERO)),
        RequestBody::OffsetCommit(it) => it.topics.iter().for_each(|it| visit(&it.name, it.topic_id)),
        RequestBody::CreateTopics(it) => it.topics.iter().for_each(|it| visit(&it.name, TopicId::ZERO)),
        RequestBody::CreatePartitions(it) => it.topics.iter().for_each(|it| visit(&it.name, TopicId::ZERO)),
        RequestBody::Metadata(it) => {
            for it in it.topics.as_deref().unwrap_or_default() {
                visit(it.name.as_deref().unwrap_or_default(), it.topic_id);
            }
        }
        RequestBody::DeleteTopics(it) => {
            it.topic_names.iter().for_each(|name| visit(name, TopicId::ZERO));
            it.topics.iter().for_each(|it| visit(it.name.as_deref().unwrap_or_default(), it.topic_id));
        }
        _ => {}
    }
    is_named
}

/// Returns a request without any effect, which the broker gets in place of `request`.
pub fn placeholder(request: Request) -> Request {
    Request {
        header: RequestHeader { api_key: ApiKey::ApiVersions, api_version: 0, ..request.header },
        body: RequestBody::ApiVersions(ApiVersionsRequest::default()),
        bytes: request.bytes,
        batches: Vec::new(),
    }
}
