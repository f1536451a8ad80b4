//! Both sides of the greeting between brokers. Each side accepts exactly the expected bytes.
#![no_main]

// The greeting is private to the node, and needs only the identifiers from the core.
extern crate tidelog_protocol as tidelog_core;

#[allow(dead_code, reason = "the node uses the rest")]
#[path = "../../server/src/peer/hello.rs"]
mod hello;

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use hello::{MAGIC, PeerIdentity, Rejection, VERSION};
use tidelog_core::id::{DirectoryId, NodeId};
use tokio::io::{join, sink};

const OWN: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const CHALLENGE: u64 = 7;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let header = [&MAGIC[..], &VERSION.to_be_bytes(), &PEER.0.to_be_bytes()].concat();
    let greeting = [&header[..], &OWN.0.to_be_bytes(), &CHALLENGE.to_be_bytes()].concat();

    let authorize =
        |peer: PeerIdentity| if peer.node == PEER { Ok(()) } else { Err(Rejection::UnknownNode(peer.node)) };
    let accepted = run(hello::accept(&mut join(data, sink()), OWN, CHALLENGE, authorize));
    let directory = data.strip_prefix(&greeting[..]).and_then(<[u8]>::first_chunk);
    assert_eq!(accepted.ok().map(|peer| peer.directory.0), directory.copied());

    let own = PeerIdentity { node: OWN, directory: DirectoryId::ZERO };
    let connected = run(hello::connect(&mut join(data, sink()), own, PEER));
    let result_code = data.strip_prefix(&header[..]).and_then(|rest| rest.get(size_of_val(&CHALLENGE)));
    assert_eq!(connected.is_ok(), result_code == Some(&0));
});

fn run<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("the greeting waits after the end of the stream"),
    }
}
