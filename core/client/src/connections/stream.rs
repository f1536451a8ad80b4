//! The state of one open connection: its requests in flight, its SASL session and its throttle time.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::authenticator::Authenticator;
use crate::limits::LARGE_RESPONSE_BYTES;
use tidelog_protocol::kafka::messages::ApiVersionsRequest;
use tidelog_protocol::kafka::{ApiKey, FrameReader, RequestBody, RequestHeader, encode_request};
use tidelog_protocol::time::{Duration, Instant};

/// The kind of a consumer group request. At most one of each kind is in flight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum GroupApi {
    FindCoordinator,
    Join,
    Sync,
    Heartbeat,
    Leave,
    OffsetFetch,
    Commit,
}

/// Routes a response to the component that sent the request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RequestTag {
    /// ApiVersions or a SASL request, which the connection sends itself.
    Handshake,
    Metadata,
    ProducerId,
    Produce(u64),
    Fetch(u64),
    /// A ShareFetch or ShareAcknowledge request.
    Share(u64),
    Call(u64),
    Group(GroupApi, u64),
    /// The transactional producer's coordinator lookup.
    FindCoordinator,
    Transaction,
}

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) correlation_id: i32,
    pub(super) api_key: ApiKey,
    pub(super) api_version: i16,
    pub(super) tag: RequestTag,
    pub(super) deadline: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Stream {
    pub(super) reader: FrameReader,
    pub(super) last_received: Instant,
    next_correlation_id: i32,
    pub(super) in_flight: VecDeque<Sent>,
    pub(super) session: Session,
    pub(super) has_logged_in: bool,
    pub(super) throttled_until: Option<Instant>,
}

/// The authentication state of an open connection.
#[derive(Debug, Default)]
pub(super) enum Session {
    /// The connection needs no login, or its login does not expire.
    #[default]
    Unlimited,
    Authenticating(Box<Authenticator>),
    Valid {
        renew_at: Instant,
    },
    /// Waiting for the requests in flight and the throttle time, before a renewal.
    Draining,
    /// Waiting for the reply to [`crate::Effect::RenewLogin`].
    AwaitingLogin {
        deadline: Instant,
    },
}

impl Stream {
    pub(super) fn takes_requests(&self) -> bool {
        self.throttled_until.is_none() && matches!(self.session, Session::Unlimited | Session::Valid { .. })
    }

    pub(super) fn throttle(&mut self, until: Instant, request_timeout: Duration) {
        self.throttled_until = self.throttled_until.max(Some(until));
        self.in_flight.iter_mut().for_each(|sent| sent.deadline = sent.deadline.max(until + request_timeout));
    }

    /// Postpones the deadlines if bulk data has arrived within the timeout, because a repetition would be as slow.
    /// Returns whether it has. Such data is a large response, or any response to calls that are transfers.
    pub(super) fn extend_transfer(&mut self, now: Instant, request_timeout: Duration, has_transfers: bool) -> bool {
        let is_call = self.in_flight.front().is_some_and(|sent| matches!(sent.tag, RequestTag::Call(_)));
        let is_bulk = (has_transfers && is_call) || self.reader.buffer().len() > LARGE_RESPONSE_BYTES;
        let deadline = self.last_received + request_timeout;
        if !is_bulk || deadline <= now {
            return false;
        }
        self.in_flight.iter_mut().for_each(|sent| sent.deadline = sent.deadline.max(deadline));
        true
    }

    /// Returns whether the session must be renewed now. This needs no timer, because brokers accept a renewal even
    /// after the session has expired.
    pub(super) fn begin_renewal(&mut self, now: Instant, request_timeout: Duration) -> bool {
        self.throttled_until.take_if(|until| *until <= now);
        if matches!(self.session, Session::Valid { renew_at } if renew_at <= now) {
            self.session = Session::Draining;
        }
        let is_due =
            matches!(self.session, Session::Draining) && self.in_flight.is_empty() && self.throttled_until.is_none();
        if is_due {
            self.session = Session::AwaitingLogin { deadline: now + request_timeout };
        }
        is_due
    }

    pub(super) fn send_api_versions(&mut self, client_id: &str, version: i16, deadline: Instant) -> Vec<Bytes> {
        let body = RequestBody::ApiVersions(ApiVersionsRequest {
            client_software_name: "tidelog".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..Default::default()
        });
        self.send(client_id, ApiKey::ApiVersions, version, &body, Some((RequestTag::Handshake, deadline)))
    }

    pub(super) fn send(
        &mut self,
        client_id: &str,
        api_key: ApiKey,
        api_version: i16,
        body: &RequestBody,
        expects_response: Option<(RequestTag, Instant)>,
    ) -> Vec<Bytes> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1);
        if let Some((tag, deadline)) = expects_response {
            self.in_flight.push_back(Sent { correlation_id, api_key, api_version, tag, deadline });
        }
        let client_id = Some(client_id.to_owned());
        encode_request(&RequestHeader { api_key, api_version, correlation_id, client_id }, body)
    }
}
