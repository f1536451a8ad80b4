//! Requests are answered once and in line, or the connection is closed.

use tidelog_properties::Responses;
use tidelog_properties::violation::kinds;
use tidelog_protocol::id::{ConnId, NodeId, RequestId};

const NODE: NodeId = NodeId(1);
const CONN: ConnId = ConnId(4);

/// Two requests that want an answer, and between them one that does not.
fn with_pending_requests() -> Responses {
    let mut checker = Responses::new();
    for (id, expects_response) in [(1, true), (2, false), (3, true)] {
        checker.request(NODE, CONN, RequestId(id), expects_response);
    }
    checker
}

#[track_caller]
fn assert_violations(mut checker: Responses, expected: &[&str]) {
    checker.finish();
    assert_eq!(kinds(&checker.violations()), expected, "{:#?}", checker.violations());
    assert_eq!(checker.is_clean(), expected.is_empty());
}

#[test]
fn answers_in_line_are_right() {
    let mut checker = with_pending_requests();
    checker.response(NODE, CONN, RequestId(1));
    checker.response(NODE, CONN, RequestId(3));
    assert_violations(checker, &[]);
}

#[test]
fn a_closed_or_crashed_connection_owes_nothing() {
    let mut checker = with_pending_requests();
    checker.closed(NODE, CONN);
    assert_violations(checker, &[]);

    let mut checker = with_pending_requests();
    checker.crashed(NODE);
    checker.request(NODE, CONN, RequestId(1), true);
    checker.response(NODE, CONN, RequestId(1));
    assert_violations(checker, &[]);
}

#[test]
fn a_request_that_is_never_answered() {
    let mut checker = with_pending_requests();
    checker.response(NODE, CONN, RequestId(1));
    assert_violations(checker, &["never-answered"]);
}

#[test]
fn answers_that_overtake() {
    let mut checker = with_pending_requests();
    checker.response(NODE, CONN, RequestId(3));
    checker.response(NODE, CONN, RequestId(1));
    assert_violations(checker, &["answered-out-of-order"]);
}

#[test]
fn answers_twice_or_to_nobody() {
    for again in [1, 2, 9] {
        let mut checker = with_pending_requests();
        checker.response(NODE, CONN, RequestId(1));
        checker.response(NODE, CONN, RequestId(again));
        checker.response(NODE, CONN, RequestId(3));
        assert_violations(checker, &["answered-twice"]);
    }
}

#[test]
fn answers_after_the_close() {
    let mut checker = with_pending_requests();
    checker.closed(NODE, CONN);
    checker.response(NODE, CONN, RequestId(1));
    assert_violations(checker, &["answered-after-close"]);
}

#[test]
fn requests_out_of_line_are_unexplained() {
    let mut checker = Responses::new();
    checker.request(NODE, CONN, RequestId(2), false);
    checker.request(NODE, CONN, RequestId(1), false);
    assert_violations(checker, &["unexplained"]);
}
