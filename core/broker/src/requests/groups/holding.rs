//! Holds requests that the coordinator can soon serve, which spares their clients an error and a retry.

use std::collections::BTreeSet;

use super::{Caller, Cx, GroupCoordinator, Key, offsets, queries};
use crate::controller::command::TopicKind;
use crate::id::ConnId;
use crate::kafka::{ErrorCode, RequestBody};
use crate::mutants::Mutant;
use crate::requests::coordinator::{readiness, served};
use crate::time::{Duration, Instant};

/// How long a request is held for a new leader to become ready, or for an unknown topic to appear in the metadata,
/// before it fails with a retriable error.
const MAX_HOLD: Duration = Duration::from_secs(2);

/// A request that is held until the coordinator can serve it.
#[derive(Debug)]
pub(super) struct Held {
    until: Instant,
    key: Key,
    pub(super) caller: Caller,
    body: RequestBody,
}

impl GroupCoordinator {
    /// Serves a consumer group request, or holds it if it cannot be served yet.
    pub(in crate::requests) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let behind = is_ordered(&body) && self.holds_request_of(caller.conn);
        if behind || must_hold(cx, &caller, &body) || self.is_behind_commit(cx, caller.conn, &body) {
            self.held.push(Held { until: cx.now.mono + MAX_HOLD, key, caller, body });
        } else {
            self.serve(cx, key, caller, body);
        }
    }

    pub(super) fn holds_request_of(&self, conn: ConnId) -> bool {
        self.held.iter().any(|held| held.caller.conn == conn)
    }

    /// Serves the held requests that are ready or have timed out, optionally for `only` one connection. Apart from
    /// heartbeats, a request never overtakes an earlier one on its connection, even after it has timed out.
    pub(super) fn serve_held(&mut self, cx: &mut Cx<'_>, only: Option<ConnId>) {
        let mut waiting = BTreeSet::new();
        let candidates = self.held.extract_if(.., |held| only.is_none_or(|only| only == held.caller.conn));
        for Held { until, key, caller, body } in candidates.collect::<Vec<_>>() {
            let conn = caller.conn;
            let blocked =
                || self.is_behind_commit(cx, conn, &body) || (cx.now.mono < until && must_hold(cx, &caller, &body));
            if (is_ordered(&body) && waiting.contains(&conn)) || blocked() {
                waiting.insert(conn);
                self.held.push(Held { until, key, caller, body });
            } else {
                self.serve(cx, key, caller, body);
            }
        }
    }
}

/// Whether the request must wait for earlier held requests on its connection. Heartbeats do not, so that a slow disk
/// cannot expire a session.
fn is_ordered(body: &RequestBody) -> bool {
    !matches!(body, RequestBody::Heartbeat(_))
}

/// Whether to hold a request: either this broker leads the partition but is not ready yet, or a commit names a topic
/// that may have just been created.
fn must_hold(cx: &Cx<'_>, caller: &Caller, body: &RequestBody) -> bool {
    const LOADING: Option<ErrorCode> = Some(ErrorCode::CoordinatorLoadInProgress);
    let is_loading = |group: &String| served(cx.view, TopicKind::Offsets, group).err() == LOADING;
    match body {
        RequestBody::JoinGroup(request) => is_loading(&request.group_id),
        RequestBody::SyncGroup(request) => is_loading(&request.group_id),
        RequestBody::Heartbeat(request) => is_loading(&request.group_id),
        RequestBody::LeaveGroup(request) => is_loading(&request.group_id),
        RequestBody::OffsetDelete(request) => is_loading(&request.group_id),
        RequestBody::OffsetCommit(request) => {
            is_loading(&request.group_id) || offsets::names_unknown_topic(cx, request)
        }
        RequestBody::TxnOffsetCommit(request) => is_loading(&request.group_id),
        RequestBody::OffsetFetch(_) if cx.planted(Mutant::ServeBeforeLoaded) => false,
        body => {
            let partitions = queries::requested_partitions(cx.view, caller, body);
            partitions.into_iter().any(|partition| readiness(cx.view, partition).err() == LOADING)
        }
    }
}
