//! Both sides of the greeting between brokers. Each side accepts exactly the expected bytes.
#![no_main]

// The greeting is private to the node. This crate stands in for the broker, which takes long to build.
extern crate self as tidelog_broker;

#[path = "../../service/src/advertise.rs"]
mod advertise;
#[allow(dead_code, reason = "the node uses the rest")]
#[path = "../../server/src/peer/hello.rs"]
mod hello;

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use hello::{Caller, MAGIC, PeerIdentity, Rejection, VERSION};
use tidelog_protocol::id::{DirectoryId, NodeId};
use tokio::io::{join, sink};

mod peer_links {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Lane {
        Control,
        Data,
    }

    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Introduction {
        pub cluster: tidelog_protocol::id::ClusterId,
        pub address: crate::advertise::Advertise,
        pub is_listed: bool,
    }
}

mod peer_settings {
    pub fn peer_address(address: &crate::advertise::Advertise) -> crate::advertise::Advertise {
        address.clone()
    }
}

const OWN: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const CHALLENGE: u64 = 7;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let header = [&MAGIC[..], &VERSION.to_be_bytes(), &PEER.0.to_be_bytes()].concat();
    let greeting = [&header[..], &OWN.0.to_be_bytes(), &CHALLENGE.to_be_bytes()].concat();

    let authorize = |caller: &Caller| match caller.identity.node {
        PEER => Ok(()),
        node => Err(Rejection::UnknownNode(node)),
    };
    let accepted = run(hello::accept(&mut join(data, sink()), OWN, CHALLENGE, false, authorize));
    let directory = data.strip_prefix(&greeting[..]).and_then(<[u8]>::first_chunk);
    assert_eq!(accepted.as_ref().ok().map(|caller| caller.identity.directory.0), directory.copied());

    // A broker that also accepts later versions treats version 1 as before.
    let newer = run(hello::accept(&mut join(data, sink()), OWN, CHALLENGE, true, authorize));
    assert_eq!(newer.ok().filter(|caller| caller.introduction.is_none()), accepted.ok());

    let identity = PeerIdentity { node: OWN, directory: DirectoryId::ZERO };
    let own = Caller { identity, introduction: None, lane: peer_links::Lane::Control };
    let connected = run(hello::connect(&mut join(data, sink()), &own, PEER));
    let result_code = data.strip_prefix(&header[..]).and_then(|rest| rest.get(size_of_val(&CHALLENGE)));
    assert_eq!(connected.is_ok(), result_code == Some(&0));
});

fn run<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("the greeting waits after the end of the stream"),
    }
}
