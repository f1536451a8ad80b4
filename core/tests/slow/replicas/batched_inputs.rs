//! Inputs that are queued together share one step.

use tidelog_broker::disk::{DiskCommand, DiskSpace};
use tidelog_broker::effect::{Effect, Effects, Input, PreparedInput};
use tidelog_protocol::id::{NodeId, RequestId};
use tidelog_protocol::kafka::{ApiKey, RequestHeader, decode_request, encode_request};
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::requests::{batch, produce};
use crate::support::test_cluster::TestCluster;

/// Offers three Produce requests to one step. Returns its effects, and the number of requests that it has taken.
fn step(cluster: &mut TestCluster, node: NodeId, value_bytes: usize) -> (Effects, usize) {
    let header = RequestHeader { api_key: ApiKey::Produce, api_version: 11, correlation_id: 1, client_id: None };
    let frame = encode_request(&header, &produce("t", batch(None, &[&"x".repeat(value_bytes)], 1))).concat();
    let request = decode_request(frame[4..].to_vec().into()).unwrap();
    let first = 1_000 + cluster.now.mono.0;
    let conns = [0, 1, 2].map(|nth| cluster.open(node, first + nth));
    let inputs = conns.map(|conn| Input::Request { conn, id: RequestId(1), request: request.clone() });
    let mut inputs = inputs.into_iter().map(PreparedInput::new);
    let mut out = Effects::default();
    let broker = &mut cluster.nodes.get_mut(&node).unwrap().broker;
    broker.step_batch(cluster.now, &mut inputs, &mut out);
    broker.check();
    (out, conns.len() - inputs.len())
}

#[test]
fn step_takes_no_input_after_a_mebibyte_of_records() {
    assert_eq!(step(&mut three(&[]), ONE, 600_000).1, 2);
}

#[test]
fn step_takes_one_input_while_the_disk_is_nearly_full() {
    let taken = [10 << 30, 1 << 20].map(|usable| {
        let mut cluster = three(&[]);
        cluster.inputs.push_back((ONE, Input::DiskSpace(DiskSpace::new(100 << 30, usable))));
        cluster.pass(Duration::from_millis(1));
        step(&mut cluster, ONE, 1).1
    });
    assert_eq!(taken, [3, 1]);
}

#[test]
fn inputs_share_steps_again_after_a_snapshot() {
    let mut cluster = three(&[]);
    fall_behind(&mut cluster, &["t"], loses_pieces);
    assert_eq!(step(&mut cluster, TWO, 1).1, 1);
    cluster.spoils = |_| {};
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
    assert_eq!(step(&mut cluster, TWO, 1).1, 3);
}

#[test]
fn requests_of_one_step_share_a_journal_write_and_a_message_to_each_follower() {
    let mut cluster = three(&[]);
    write(&mut cluster, "t", 1);
    cluster.pass(Duration::from_millis(1));
    let (out, taken) = step(&mut cluster, ONE, 1);
    let mut entries = Vec::new();
    for effect in &out.effects {
        if let Effect::Send { envelope, .. } = effect {
            entries.extend(envelope.messages.iter().map(|message| message.raft.entries.len()));
        }
    }
    let is_write = |it: &&Effect| matches!(it, Effect::Disk { command: DiskCommand::Write { durable: true, .. }, .. });
    assert_eq!((taken, entries, out.effects.iter().filter(is_write).count()), (3, vec![3, 3], 1));
}
