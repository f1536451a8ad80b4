//! Connection limits, and clients that use the wrong protocol.

use tidelog_testkit::{Scratch, wait_until};

use super::fixture::{Node, PASSWORD, scram};
use crate::common::api_versions;

#[test]
fn each_client_mistake_closes_the_connection_and_repeats_are_not_logged() {
    const ROUNDS: usize = 10;
    let scratch = Scratch::new();
    let node = Node::start(&scratch, "");
    for _ in 0..ROUNDS {
        assert!(!node.connect("SASL_PLAINTEXT").is_served());
        assert!(!node.connect("PLAINTEXT").tls(&scratch).is_served());
        for listener in ["SASL_SSL", "SASL_PLAINTEXT"] {
            let mut client = node.connect(listener);
            client.write(&[0, 8, 0, 1, 0, 18, 0, 0]);
            client.expect_end();
        }
    }
    let log = node.stop();
    for message in ["requires SASL", "received a TLS handshake", "does not use TLS", "more than 524288 bytes"] {
        assert!((1..ROUNDS).contains(&log.matches(message).count()), "{message}: {log}");
    }
}

#[test]
fn unfinished_handshake_times_out() {
    let scratch = Scratch::new();
    let mut node = Node::start(&scratch, "tidelog.authentication.timeout.ms=100");
    for mut client in ["SASL_SSL", "SASL_PLAINTEXT"].map(|listener| node.connect(listener)) {
        client.expect_end();
    }
    node.expect_log("the TLS handshake and the SASL login did not finish within 100 ms");
}

#[test]
fn clients_that_never_log_in_are_evicted_oldest_first() {
    let scratch = Scratch::new();
    let node = Node::start(&scratch, "max.connections=40");
    let admin = scram("admin", PASSWORD);
    let mut established = node.connect("SASL_PLAINTEXT");
    assert!(established.log_in(&admin).is_ok() && established.is_served());
    let mut waiting = Vec::new();
    for _ in 0..60 {
        let mut client = node.connect("SASL_PLAINTEXT");
        assert!(client.call(3, api_versions()).is_some());
        waiting.push(client);
        if waiting.len() > 10 {
            waiting.remove(0).expect_end();
        }
    }
    assert!(waiting[0].log_in(&admin).is_ok() && established.is_served());
}

#[test]
fn connection_limits_span_all_listeners() {
    let with_override = "max.connections.per.ip=0\nmax.connections.per.ip.overrides=127.0.0.1:2";
    for settings in ["max.connections=2", "max.connections.per.ip=2", with_override] {
        let scratch = Scratch::new();
        let mut node = Node::start(&scratch, settings);
        let open = |listener| {
            let mut client = node.connect(listener);
            client.call(3, api_versions()).map(|_| client)
        };
        let clients = ["PLAINTEXT", "SASL_PLAINTEXT", "PLAINTEXT"].map(open);
        assert_eq!(clients.each_ref().map(Option::is_some), [true, true, false], "{settings}");
        drop(clients);
        wait_until(|| open("PLAINTEXT").is_some());
        node.expect_log("rejected a client connection: the limit of 2 connections");
    }
}

#[test]
fn limit_of_one_listener_leaves_the_others_open() {
    let scratch = Scratch::new();
    let node = Node::start(&scratch, "listener.name.sasl.plaintext.max.connections=1");
    let mut clients = ["SASL_PLAINTEXT", "SASL_PLAINTEXT", "PLAINTEXT"].map(|listener| node.connect(listener));
    assert_eq!(clients.each_mut().map(|it| it.call(3, api_versions()).is_some()), [true, false, true]);
    drop(clients);
    wait_until(|| node.connect("SASL_PLAINTEXT").call(3, api_versions()).is_some());
    assert!(!node.stop().contains("will be ignored"));
}
